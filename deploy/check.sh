#!/usr/bin/env bash
# Runs what is in this directory. After `npm run release`, as root on Debian 12:
#
#     apt install --no-install-recommends systemd-sysv dbus curl iproute2 \
#       podman buildah crun netavark aardvark-dns iptables busybox-static docker-compose
#     deploy/check.sh
#
# It boots systemd on a copy of this machine, in namespaces, and changes nothing outside. The manifests are checked if
# kube-apiserver, etcd and kubectl are in PATH, outside /tmp.
set -euo pipefail
cd "$(dirname "$0")/.."

# Asks for five seconds at most, since only a fault takes longer.
eventually() {
  for _ in {1..50}; do "$@" &>/dev/null && return; sleep 0.1; done
  "$@"
}

expect() {
  [[ $2 == "$1" ]] || { echo "expected $1, got $2"; exit 1; }
}

missing() {
  for tool; do command -v "$tool" >/dev/null || { echo "skipped: there is no $tool"; return; }; done
  return 1
}

value() {
  curl -fsS http://127.0.0.1:7777/counter/apples/consistent_value
}

outside() {
  work=$(mktemp -d /var/tmp/quorate-check.XXXX)
  # A cgroup that systemd can take for the highest.
  cgroup=$(findmnt --noheadings --types cgroup2 --output TARGET | head -1)/${work##*/}
  trap 'rm -rf "$work"; find "$cgroup" -depth -type d -exec rmdir {} +' EXIT
  mkdir "$work"/{upper,work,root} "$cgroup"
  (
    echo $BASHPID > "$cgroup/cgroup.procs"
    exec unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child "$0" boot "$work"
  ) > "$work/console" </dev/null || true
  cat "$work/upper/check.log" || cat "$work/console"
  [[ $(tail -1 "$work/upper/check.log") == passed ]]
}

boot() {
  root=$1/root
  mount -t overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" overlay "$root"
  mount -t proc proc "$root/proc"
  mount -t sysfs -o ro sysfs "$root/sys"
  mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
  mount --rbind /dev "$root/dev"
  mount -t tmpfs tmpfs "$root/run"
  # The repository may be on another disk than /.
  mkdir -p "$root$PWD"
  mount --rbind "$PWD" "$root$PWD"
  ip link set lo up
  cat > "$root/etc/systemd/system/check.service" <<END
[Unit]
After=basic.target
[Service]
Type=oneshot
Environment=PATH=/usr/local/bin:/usr/sbin:$PATH
StandardOutput=file:/check.log
StandardError=file:/check.log
ExecStart=$PWD/deploy/check.sh inside
ExecStopPost=systemctl poweroff --force
END
  cd "$root"
  mkdir -p old
  pivot_root . old
  umount --lazy /old
  exec env --ignore-environment container=other PATH="$PATH" /lib/systemd/systemd --unit=check.service
}

inside() {
  for part in unit image compose manifests; do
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
  # It listens once it is started.
  systemctl start quorate
  quorate members add 127.0.0.1
  expect 5 "$(curl -fsS -d 5 http://127.0.0.1:7777/counter/apples)"
  systemctl kill --signal=KILL quorate
  eventually value
  expect 5 "$(value)"
  systemctl stop quorate
  expect success "$(systemctl show --property Result --value quorate)"
}

image() {
  missing podman buildah busybox && return
  printf '[storage]\ndriver = "vfs"\nrunroot = "/run/containers"\ngraphroot = "/var/lib/quorate-check"\n' \
    > /etc/containers/storage.conf
  printf '[containers]\ncgroups = "disabled"\n[engine]\ncgroup_manager = "cgroupfs"\n[network]\nnetwork_backend = "netavark"\n' \
    > /etc/containers/containers.conf
  # In place of the base image, which would have to be downloaded.
  base=$(mktemp -d)
  chmod 755 "$base"
  mkdir "$base"/{bin,etc,tmp}
  cp "$(command -v busybox)" "$base/bin/busybox"
  for applet in $(busybox --list); do ln -s busybox "$base/bin/$applet" 2>/dev/null || true; done
  tar -C "$base" -c . | podman import - docker.io/library/busybox:1.37
  buildah build --isolation chroot --pull-never --tag quorate --file deploy/Containerfile dist/release

  local run=(podman run --detach --name node --network host --read-only --volume data:/data quorate)
  "${run[@]}"
  eventually podman exec node quorate members add 127.0.0.1
  expect 5 "$(curl -fsS -d 5 http://127.0.0.1:7777/counter/apples)"
  podman stop --time 5 node
  expect 0 "$(podman inspect --format '{{.State.ExitCode}}' node)"
  podman rm node
  "${run[@]}"
  eventually value
  expect 5 "$(value)"
  podman rm --force node
}

compose() {
  missing podman docker-compose && return
  podman system service --time 0 unix:///run/podman.sock &
  export DOCKER_HOST=unix:///run/podman.sock
  eventually docker-compose --file deploy/compose.yaml up --no-build --detach
  eventually value
  expect 5 "$(curl -fsS -d 5 http://127.0.0.1:7779/counter/apples)"
  docker-compose --file deploy/compose.yaml down --volumes
}

manifests() {
  missing kube-apiserver etcd kubectl openssl && return
  cd "$(mktemp -d)"
  openssl genrsa -out key 2048
  echo 'token,admin,admin,system:masters' > tokens
  etcd &>/dev/null &
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir . --token-auth-file tokens \
    --service-account-issuer https://localhost --service-account-key-file key --service-account-signing-key-file key \
    --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
    --service-cluster-ip-range 10.0.0.0/24 --disable-admission-plugins ServiceAccount &>/dev/null &
  local kubectl=(kubectl --server https://127.0.0.1:6443 --insecure-skip-tls-verify --token token)
  eventually "${kubectl[@]}" create namespace check
  "${kubectl[@]}" label namespace check pod-security.kubernetes.io/{enforce,warn}=restricted
  "${kubectl[@]}" --namespace check apply --validate=strict --filename "$OLDPWD/deploy/kubernetes.yaml"
}

"${@:-outside}"
