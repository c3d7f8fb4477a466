#!/bin/sh
# `spec/protocols/resp/clients/install.sh DIR` installs the non-npm clients whose languages are available.
mkdir -p "$1/go" "$1/jedis" && cd "$1" || exit

command -v python3 && python3 -m venv python && python/bin/pip install redis==8.1.0

command -v go && (cd go && go mod init clients && go get github.com/redis/go-redis/v9@v9.24.0)

cat > jedis/pom.xml <<POM
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>clients</groupId><artifactId>clients</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>redis.clients</groupId><artifactId>jedis</artifactId><version>8.0.2</version></dependency>
  </dependencies>
</project>
POM
command -v mvn && mvn -f jedis dependency:copy-dependencies -DoutputDirectory=.
