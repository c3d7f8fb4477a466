#!/usr/bin/env bash
# Tests the files in this directory end to end. It needs root on Debian 12, and changes nothing outside its own namespaces
# and temporary directories. It exits with 0 only if the whole check has run and passed, so a missing tool is a failure.
#
#     deploy/check.sh               the systemd unit, the image and compose.yaml, after `npm run release`
#     deploy/check.sh compose       both Compose files, with real nodes but no container engine
#     deploy/check.sh kubernetes    the manifests, TLS and the rollout script, with the real scheduler, controllers and nodes
#     deploy/check.sh upgrade       the rollout script's --major, from the manifest and the code of 2.1.0, under load
#     deploy/check.sh prometheus    the alert rules and every dashboard query, with Prometheus scraping real nodes
#     deploy/check.sh production    the commands of docs/operate/deploy.md on four systemd machines, after `npm run release`
#
# The first form boots systemd on an overlay of this machine, and needs:
#
#     apt install --no-install-recommends systemd-sysv dbus curl iproute2 \
#       podman buildah crun netavark aardvark-dns iptables busybox-static docker-compose
#
# The second needs busybox-static, and grpcurl, weed and docker-compose 2 or later in PATH (conda-forge: grpcurl, seaweedfs,
# docker-compose). The third needs grpcurl, weed, etcd, kube-apiserver, kube-controller-manager, kube-scheduler and kubectl
# (conda-forge: etcd, kubernetes-server, kubernetes-client). The fourth needs etcd, kube-apiserver, kube-controller-manager,
# kubectl and the git history. The fifth needs prometheus and promtool. The sixth needs weed, the first line of packages
# above, and Debian's prometheus.
#
# The release workflow runs `deploy/check.sh container docker`, which is the first form's test of the image `quorate`. It uses
# this machine's Docker and port 7777 instead of namespaces.
set -euo pipefail
cd "$(dirname "$0")/.."

# Retries for up to five seconds.
eventually() {
  for _ in {1..50}; do "$@" &>/dev/null && return; sleep 0.1; done
  "$@"
}

expect() {
  [[ $2 == "$1" ]] || { echo "expected $1, got $2"; exit 1; }
}

# A check that can't run fails, so that the exit code 0 always means that everything was checked.
need() {
  local tool missing=()
  for tool; do type -P "$tool" >/dev/null || missing+=("$tool"); done
  ((${#missing[@]} == 0)) || { echo "cannot run this check without: ${missing[*]}" >&2; exit 1; }
}

# Sends the token, if the check has made one.
request() {
  curl -fsS ${QUORATE_TOKEN:+-H "Authorization: Bearer $QUORATE_TOKEN"} "$@"
}

value() {
  request http://127.0.0.1:7777/counter/apples/consistent_value
}

# Boots a machine that runs the given function of this script.
outside() {
  work=$(mktemp -d /var/tmp/quorate-check.XXXX)
  # systemd needs a cgroup to treat as its root.
  cgroup=$(findmnt --noheadings --types cgroup2 --output TARGET | head -1)/${work##*/}
  trap 'rm -rf "$work"; find "$cgroup" -depth -type d -exec rmdir {} +' EXIT
  mkdir "$work"/{upper,work,root} "$cgroup"
  (
    echo $BASHPID > "$cgroup/cgroup.procs"
    exec unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child "$0" boot "$work" / "$1"
  ) > "$work/console" </dev/null || true
  cat "$work/upper/check.log" || cat "$work/console"
  [[ $(tail -1 "$work/upper/check.log") == passed ]]
}

boot() {
  local root=$1/root base=$2 task=$3
  mount -t overlay -o "lowerdir=$base,upperdir=$1/upper,workdir=$1/work" overlay "$root"
  # Machines that this one boots must not see its changes.
  mount --mkdir --bind -o ro "$base" "$root/base"
  mount -t proc proc "$root/proc"
  mount -t sysfs -o ro sysfs "$root/sys"
  mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
  mount --rbind /dev "$root/dev"
  mount -t tmpfs tmpfs "$root/run"
  # The repository may be on a different file system from /.
  mkdir -p "$root$PWD"
  mount --rbind "$PWD" "$root$PWD"
  # systemd would empty /tmp at boot, which takes minutes on an overlay if /tmp has many files.
  ln -sf /dev/null "$root/etc/tmpfiles.d/tmp.conf"
  # These would change settings of the shared kernel.
  for name in sysctl binfmt; do ln -sf /dev/null "$root/etc/systemd/system/systemd-$name.service"; done
  ip link set lo up
  cat > "$root/etc/systemd/system/check.service" <<END
[Unit]
After=basic.target
[Service]
Type=oneshot
Environment=PATH=/usr/local/bin:/usr/sbin:$PATH
StandardOutput=file:/check.log
StandardError=file:/check.log
ExecStart=$PWD/deploy/check.sh $task
ExecStopPost=systemctl poweroff --force
END
  cd "$root"
  mkdir -p old
  pivot_root . old
  umount --lazy /old
  exec env --ignore-environment container=other PATH="$PATH" /lib/systemd/systemd --unit=check.service
}

inside() {
  for part in unit image services; do
    echo "=== $part"
    $part
  done
  echo passed
}

unit() {
  tar -xzf dist/release/quorate-*-linux-x64.tar.gz -C /opt
  ln -sf /opt/quorate-*/bin/quorate /usr/local/bin/quorate
  cp deploy/quorate.service /etc/systemd/system/
  systemd-analyze verify --recursive-errors=no /etc/systemd/system/quorate.service
  systemctl daemon-reload
  # The unit is Type=notify, so the node is listening when this returns.
  systemctl start quorate
  expect 127.0.0.1:7777 "$(ss --no-header --listening --tcp --numeric sport = 7777 | awk '{print $4}')"
  quorate members add 127.0.0.1
  expect 5 "$(curl -fsS -d 5 http://127.0.0.1:7777/counter/apples)"
  systemctl kill --signal=KILL quorate
  eventually value
  expect 5 "$(value)"
  # Back up to a directory, with the commands at the top of the unit.
  echo QUORATE_BACKUP=/mnt/backups/quorate > /etc/default/quorate
  eval "$(sed -n '/^#     groupadd/,/^#$/s/^#//p' deploy/quorate.service)"
  eventually quorate backups /mnt/backups/quorate
  # The service's user ID can change, so any member of the group must be able to read the files.
  setpriv --reuid 12345 --regid 12345 --groups quorate-backup quorate backups /mnt/backups/quorate --verify
  systemctl stop quorate
  mv /var/lib/quorate/1 /var/lib/quorate/1.old
  systemctl start quorate
  quorate restore /mnt/backups/quorate --members 127.0.0.1
  expect 5 "$(value)"
  systemctl stop quorate
  expect success "$(systemctl show --property Result --value quorate)"
}

image() {
  printf '[storage]\ndriver = "vfs"\nrunroot = "/run/containers"\ngraphroot = "/var/lib/quorate-check"\n' \
    > /etc/containers/storage.conf
  printf '[containers]\ncgroups = "disabled"\n[engine]\ncgroup_manager = "cgroupfs"\n[network]\nnetwork_backend = "netavark"\n' \
    > /etc/containers/containers.conf
  # Build a stand-in for the base image to avoid a download.
  base=$(mktemp -d)
  chmod 755 "$base"
  mkdir "$base"/{bin,etc,tmp}
  cp "$(command -v busybox)" "$base/bin/busybox"
  for applet in $(busybox --list); do ln -s busybox "$base/bin/$applet" 2>/dev/null || true; done
  tar -C "$base" -c . | podman import - docker.io/library/busybox:1.37
  buildah build --isolation chroot --pull-never --tag quorate --file deploy/Containerfile dist/release
  container podman
}

# Tests the image `quorate` with the given engine.
container() {
  local engine=$1 name=quorate-check-$$
  need "$engine"
  local once=("$engine" run --rm --read-only --volume "$name:/data")
  [[ $("${once[@]}" quorate 2>&1 || true) == *'would let other machines read and change every counter'* ]]
  # As at the top of the Containerfile.
  QUORATE_TOKEN=$("${once[@]}" quorate tokens add admin --admin --file /data/tokens.json)
  export QUORATE_TOKEN
  "${once[@]}" --entrypoint sh quorate -c 'umask 077 && head -c 32 /dev/urandom | base64 > /data/secret'
  local run=("$engine" run --detach --name "$name" --publish 127.0.0.1:7777:7777 --read-only --volume "$name:/data"
    --env QUORATE_TOKENS=/data/tokens.json --env QUORATE_SECRET=/data/secret quorate)
  "${run[@]}"
  eventually "$engine" exec --env QUORATE_TOKEN "$name" quorate members add 127.0.0.1
  expect 401 "$(curl -s -o /dev/null -w '%{http_code}' -d 1 http://127.0.0.1:7777/counter/apples)"
  expect 5 "$(request -d 5 http://127.0.0.1:7777/counter/apples)"
  request -o /dev/null http://127.0.0.1:7777/dashboard/main.ts
  "$engine" stop -t 5 "$name"
  expect 0 "$("$engine" container inspect --format '{{.State.ExitCode}}' "$name")"
  "$engine" rm "$name"
  "${run[@]}"
  eventually value
  expect 5 "$(value)"
  "$engine" rm --force "$name"
  "$engine" volume rm "$name"
}

services() {
  podman system service --time 0 unix:///run/podman.sock &
  export DOCKER_HOST=unix:///run/podman.sock
  # The commands at the top of compose.yaml write next to it, so they get a copy.
  cd "$(mktemp -d)"
  mkdir -p deploy dist/release
  cp -r "$OLDPWD"/deploy/{compose.yaml,policies} deploy
  ln -s /usr/local/bin bin
  eval "$(sed -n '/^#     mkdir/,/^#$/s/^#//p' deploy/compose.yaml)"
  eventually docker-compose --file deploy/compose.yaml up --no-build --detach
  eventually value
  eventually curl -fsS http://127.0.0.1:7779/readyz
  expect 5 "$(request -d 5 http://127.0.0.1:7779/counter/apples)"
  docker-compose --file deploy/compose.yaml down --volumes
}

production() {
  need prometheus promtool weed
  outside checklist
}

# Boots the machine 10.0.0.$1 inside this one.
machine() {
  local address=10.0.0.$1
  local work=/machines/$address
  mount --mkdir -t tmpfs tmpfs "$work"
  mkdir "$work"/{upper,work,root} "/sys/fs/cgroup/node$1"
  ip netns add "$address"
  ip link add "node$1" up master lan type veth peer eth0 netns "$address"
  ip -n "$address" address add "$address/24" dev eth0
  ip -n "$address" link set eth0 up
  (
    echo $BASHPID > "/sys/fs/cgroup/node$1/cgroup.procs"
    exec nsenter "--net=/run/netns/$address" unshare --mount --pid --uts --ipc --cgroup --fork "$0" boot "$work" /base idle
  ) &
  timeout 120 sh -c "until [ -e $work/upper/check.log ]; do sleep 0.2; done"
  pgrep --parent $! > "$work/pid"
}

idle() {
  sleep infinity
}

# Stand-ins that reach those machines without an SSH server.
ssh() {
  nsenter --all --target "$(cat "/machines/${1#root@}/pid")" env --ignore-environment PATH="$PATH" sh -c "${*:2}"
}

scp() {
  local target=${*: -1}
  target=${target#root@}
  cp "${@:1:$#-1}" "/proc/$(cat "/machines/${target%%:*}/pid")/root${target#*:}"
}

checklist() {
  ip link add lan up type bridge
  ip address add 10.0.0.100/24 dev lan
  for number in 1 2 3; do machine $number; done
  export HOME=/root AWS_ENDPOINT_URL=http://10.0.0.100:8333
  # The checklist's bucket and key.
  AWS_ACCESS_KEY_ID=my-key-id AWS_SECRET_ACCESS_KEY=my-secret-key weed mini -ip 10.0.0.100 -dir "$(mktemp -d)" &>/weed.log &
  timeout 60 sh -c "until curl -so /dev/null $AWS_ENDPOINT_URL; do sleep 1; done"
  weed shell -master 10.0.0.100:9333 <<< 's3.bucket.create -name my-bucket'
  # Every command but the build, which has already run.
  # shellcheck disable=SC2016 # The backticks are Markdown's.
  eval "$(sed -n '/^```sh$/,/^```$/p' docs/operate/deploy.md | grep -v -e '^```' -e '^npm ci')"

  grep -q '^All files are intact' /check.log
  grep -q '^The cluster is restored' /check.log
  expect 2 "$(quorate get api:test)"
  expect 401 "$(curl -s -o /dev/null -w '%{http_code}' --cacert certs/ca.pem -d 1 https://10.0.0.2:7777/counter/api:test)"
  # Only the support token can refund and erase.
  as() { QUORATE_TOKEN=$(cat "$1.token") quorate "${@:2}"; }
  if as app reset api:test --erase; then exit 1; fi
  expect 1 "$(as support add api:test --min 0 -- -1)"
  as support reset api:test --erase
  expect 600 "$(ssh root@10.0.0.1 stat --format %a /etc/default/quorate)"
  timeout 60 sh -c "until promtool query instant http://localhost:9090 'sum(up)' | grep '=> 3 '; do sleep 2; done"
  [[ $(curl -fsS http://localhost:9090/api/v1/rules) == *QuorateNodeDown* ]]
  echo passed
}

# Runs checks/NAME.ts in its own namespaces, so it can use fixed ports and leaves no process behind.
isolated() {
  work=$(mktemp -d)
  PATH=$PWD/bin:$PATH NO_PROXY='*' no_proxy='*' \
    unshare --mount --net --pid --fork --kill-child --mount-proc \
    sh -c 'ip link set lo up && node "$@"' sh "deploy/checks/$1.ts" "$work" ||
    { echo "failed: the logs are in $work"; exit 1; }
  rm -rf "$work"
}

compose() {
  need docker-compose busybox grpcurl weed
  isolated compose
}

kubernetes() {
  need etcd kube-apiserver kube-controller-manager kube-scheduler kubectl grpcurl weed
  isolated scheduler
  isolated kubernetes
}

upgrade() {
  need etcd kube-apiserver kube-controller-manager kubectl git
  isolated major-upgrade
}

prometheus() {
  need prometheus promtool
  isolated prometheus
}

case $#:${1-} in
  0:)
    need podman buildah busybox docker-compose
    outside inside
    ;;
  1:compose | 1:kubernetes | 1:upgrade | 1:prometheus | 1:production | 2:container) "$@" ;;
  # The script calls itself with these, to boot a machine and to run inside it.
  4:boot | 1:inside | 1:checklist | 1:idle) "$@" ;;
  *)
    echo 'usage: deploy/check.sh [compose | kubernetes | upgrade | prometheus | production | container ENGINE]' >&2
    exit 2
    ;;
esac
