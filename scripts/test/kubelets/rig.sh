# shellcheck shell=bash
# A Kubernetes control plane and three real kubelets with containerd, in namespaces of one machine.
# It needs root, cgroup2 and the programs that docs/internals/testing.md names, and no network.
#
# Outside of a guest, the kubelets have no ublk. Their block devices are loop devices on nbdfuse and qemu-nbd, which wait
# for the next daemon, but show no growth while they are in use. A shutdown is SIGTERM to all containers, without a real
# systemd. The nodes share one kernel, so a crash loses no cache of a lower disk, and the control plane runs outside of
# them.
#
#   . "$(dirname "$0")/rig.sh"     # first, before the script does anything
#   control_plane; boot a b c; ready a b c; kubectl get nodes
#
# Sourcing starts the script once more in pid, mount and network namespaces of its own, for $LIMIT
# seconds (600) at most. Processes, links and mounts go with the script. Node a is 10.9.0.1, and
# its pods are in 10.10.1.0/24; "ADDRESS=10.9.0.N boot a" gives it another address. With KEEP=1 the folder $RIG with the logs stays.
# "TAINT=KEY boot a" has a new node register with that taint, and KUBELET_DIR is the kubelets' --root-dir.

if [ -z "${RIG:-}" ]; then
	RIG=$(mktemp -d) || exit 2
	unified=$(findmnt -nft cgroup2 -o TARGET) || { echo "no cgroup2 is mounted"; exit 2; }
	RIG_CGROUP=$unified$(sed -n 's/^0:://p' /proc/self/cgroup)/kube-rig.$$
	mkdir "$RIG_CGROUP" || exit 2
	clean() {
		echo 1 >"$RIG_CGROUP/cgroup.kill"
		for _ in $(seq 100); do grep -q 'populated 0' "$RIG_CGROUP/cgroup.events" && break; sleep 0.1; done
		find "$RIG_CGROUP" -depth -type d -delete
		[ -n "${KEEP:-}" ] || rm -rf "$RIG"
	}
	trap clean EXIT
	export RIG RIG_CGROUP PATH=${KUBE_BIN:+$KUBE_BIN:}$PATH
	setpriv --pdeathsig KILL timeout --foreground -s KILL "${LIMIT:-600}" \
		setpriv --pdeathsig KILL unshare --pid --net --mount --fork --kill-child --mount-proc bash "$0" "$@"
	exit
fi

export KUBECONFIG=$RIG/admin.conf REAL_HOME=$HOME HOME=$RIG
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
mkdir -p "$RIG/images"
[ $$ != 1 ] || mount -t tmpfs rig /run

num() { echo $(($(printf %d "'$1") - 96)); }
address_of() { cat "$RIG/$1/address" 2>/dev/null || echo "10.9.0.$(num "$1")"; }
say() { echo "[$SECONDS s] $*"; }
fail() { say "FAILED: $*"; exit 1; }
quiet() { "$@" >/dev/null 2>&1; }
# await COMMAND...: until it succeeds, for $TIMEOUT seconds (120) at most.
await() {
	local end=$((SECONDS + ${TIMEOUT:-120}))
	until "$@"; do [ $SECONDS -le $end ] || return 1; sleep "${PAUSE:-0.5}"; done
}

# kubeconfig USER: a file for one of the users in tokens.csv.
kubeconfig() {
	cat >"$RIG/$1.conf" <<-END
		{"apiVersion": "v1", "kind": "Config", "current-context": "x",
		 "clusters": [{"name": "c", "cluster": {"server": "https://10.9.0.254", "certificate-authority": "$RIG/api.crt"}}],
		 "users": [{"name": "u", "user": {"token": "$(awk -F, -v u="$1" '$2 == u { print $1 }' "$RIG/tokens.csv")"}}],
		 "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}]}
	END
}

# This namespace is the switch and the control plane. The API server listens at the address of
# the service "kubernetes" itself, so pods reach it without kube-proxy.
control_plane() {
	local n
	ip -b - <<-END
		link set lo up
		addr add 10.9.0.254/32 dev lo
		addr add 10.96.0.1/32 dev lo
	END
	echo 1 >/proc/sys/net/ipv4/ip_forward
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=kube -keyout "$RIG/api.key" -out "$RIG/api.crt" \
		-addext subjectAltName=IP:10.9.0.254,IP:10.96.0.1 2>/dev/null
	openssl genrsa -out "$RIG/accounts.key" 2048 2>/dev/null
	echo "$(openssl rand -hex 16),admin,admin,system:masters" >"$RIG/tokens.csv"
	for n in {a..h}; do echo "$(openssl rand -hex 16),system:node:$n,$n,system:nodes"; done >>"$RIG/tokens.csv"
	kubeconfig admin
	mkdir "$RIG/etcd" && mount -t tmpfs -o mode=700 etcd "$RIG/etcd"
	etcd --data-dir "$RIG/etcd" >"$RIG/etcd.log" 2>&1 &
	api_server
	kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0 --root-ca-file="$RIG/api.crt" \
		--service-account-private-key-file="$RIG/accounts.key" --flex-volume-plugin-dir="$RIG/flex" >"$RIG/controller.log" 2>&1 &
	kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0 >"$RIG/scheduler.log" 2>&1 &
	disown -a
	local tree=$RIG/tree.busybox
	mkdir -p "$tree"/{bin,tmp} && cp "$(command -v busybox)" "$tree/bin/"
	for n in $(busybox --list); do [ "$n" = busybox ] || ln -s busybox "$tree/bin/$n"; done
	image busybox "$tree" # Its default command sleeps, so it is the sandbox image too.
}

api_server() {
	kube-apiserver --etcd-servers=http://127.0.0.1:2379 --secure-port=443 --advertise-address=10.9.0.254 \
		--tls-cert-file="$RIG/api.crt" --tls-private-key-file="$RIG/api.key" --token-auth-file="$RIG/tokens.csv" \
		--authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction --allow-privileged \
		--service-cluster-ip-range=10.96.0.0/24 --kubelet-preferred-address-types=InternalIP --enable-priority-and-fairness=false \
		--service-account-issuer=rig --service-account-key-file="$RIG/accounts.key" --service-account-signing-key-file="$RIG/accounts.key" \
		>>"$RIG/apiserver.log" 2>&1 &
	echo $! >"$RIG/apiserver.pid"
	disown
	TIMEOUT=300 await quiet curl -fs --cacert "$RIG/api.crt" https://10.9.0.254/readyz || fail "no API server: $(tail -1 "$RIG/apiserver.log")"
}

# image NAME FOLDER [COMMAND]: makes the image localhost/NAME:rig. Nodes import it at their first boot.
image() {
	local d command=${3:-'"Cmd": ["sleep", "2147483647"]'}
	d=$(mktemp -d "$RIG/image.XXXX")
	tar -C "$2" -cf "$d/layer.tar" .
	echo '{"architecture": "'"$(dpkg --print-architecture)"'", "os": "linux",
		"config": {"Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"], '"$command"'},
		"rootfs": {"type": "layers", "diff_ids": ["sha256:'"$(sha256sum <"$d/layer.tar" | cut -c-64)"'"]}}' >"$d/config.json"
	echo '[{"Config": "config.json", "RepoTags": ["localhost/'"$1"':rig"], "Layers": ["layer.tar"]}]' >"$d/manifest.json"
	tar -C "$d" -cf "$RIG/images/$1.tar" manifest.json config.json layer.tar && rm -r "$d"
}
import() { on "$1" ctr -n k8s.io images import --base-name "localhost/$(basename "$2" .tar)" "$2" >/dev/null || fail "import of $2 on $1"; }

# on NODE COMMAND...: runs it as root of that node.
on() {
	(
		echo 0 >"$RIG_CGROUP/$1/system/cgroup.procs"
		exec nsenter -t "$(cat "$RIG/$1/pid")" -p -n -m -u -i -C "${@:2}"
	)
}

# node_init NODE: the first process of a node. Only /var/lib outlasts a crash.
node_init() {
	local n=$1 d i
	echo 0 >"$RIG_CGROUP/$n/system/cgroup.procs"
	hostname "$n"
	umount -R /sys && mount -t sysfs sys /sys && mount -t cgroup2 cgroup2 /sys/fs/cgroup
	for d in /run /var/log /dev; do mount -t tmpfs -o mode=755 node $d; done
	mount --rbind "$RIG/$n/lib" /var/lib
	# The node has a /dev of its own, without the machine's disks and without its kernel log.
	for d in null:1:3 zero:1:5 full:1:7 random:1:8 urandom:1:9 tty:5:0 kmsg:1:3 fuse:10:229 loop-control:10:237; do
		IFS=: read -r d major minor <<<"$d" && mknod -m 666 "/dev/$d" c "$major" "$minor"
	done
	for i in {0..255}; do mknod -m 660 "/dev/loop$i" b 7 "$i"; done
	mkdir /dev/pts /dev/shm && mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts
	ln -s pts/ptmx /dev/ptmx && ln -s /proc/self/fd /dev/fd
	# The kubelet would change these for the whole machine. It finds files with the values that it wants.
	for d in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		i=$(mktemp /run/sysctl.XXXX) && echo "${d#*=}" >"$i" && mount --bind "$i" "/proc/sys/${d%=*}" || exit
	done
	mount --make-rshared / # Mounts of a CSI driver have to reach the kubelet.
	: >"$RIG/$n/there"
	while :; do sleep 600 & wait; done
}

boot() {
	local n pids=()
	for n; do boot_one "$n" & pids+=($!); done
	for n in "${pids[@]}"; do wait "$n" || exit; done
}
boot_one() {
	local n=$1 i d=$RIG/$1 p f address
	i=$(num "$n")
	# A boot leaves no cgroup. The kubelet would wait three seconds for the container of each, before it starts any pod.
	[ ! -e "$RIG_CGROUP/$n" ] || await quiet find "$RIG_CGROUP/$n" -depth -type d -delete || fail "node $n still has processes"
	mkdir -p "$d"/{lib,cni} "$RIG_CGROUP/$n/system"
	[ -z "${ADDRESS:-}" ] || echo "$ADDRESS" >"$d/address"
	address=$(address_of "$n")
	rm -f "$d/there"
	# The cgroup namespace begins at the node's cgroup, so the node sees no other.
	(
		echo 0 >"$RIG_CGROUP/$n/cgroup.procs"
		exec unshare --cgroup --pid --net --mount --uts --ipc --fork --kill-child --mount-proc \
			bash -c "$(declare -f node_init); node_init $n"
	) >>"$d/init.log" 2>&1 &
	p=$!
	disown
	PAUSE=0.2 await test -e "$d/there" || fail "node $n: $(tail -1 "$d/init.log")"
	pgrep -P $p >"$d/pid"
	ip link add "to-$n" type veth peer name eth0 netns "$(cat "$d/pid")"
	ip -b - <<-END
		link set to-$n up
		addr add 10.9.0.254/32 dev to-$n
		route add $address dev to-$n
		route add 10.10.$i.0/24 via $address
	END
	on "$n" ip -b - <<-END
		link set lo up
		link set eth0 up
		addr add $address/32 dev eth0
		route add 10.9.0.254 dev eth0
		route add default via 10.9.0.254
	END
	cat >"$d/cni/10-pods.conflist" <<-END
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp",
		 "ipam": {"type": "host-local", "dataDir": "/run/cni", "subnet": "10.10.$i.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
	END
	cat >"$d/containerd.toml" <<-END
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/busybox:rig"
		disable_apparmor = true
		restrict_oom_score_adj = true
		cni = {bin_dir = "/usr/lib/cni", conf_dir = "$d/cni"}
		disable_cgroup = true
	END
	cat >"$d/kubelet.yaml" <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		failSwapOn: false
		oomScoreAdj: 0
		resolvConf: ""
		makeIPTablesUtilChains: false
		volumePluginDir: /var/lib/kubelet/flex
		registerWithTaints: [${TAINT:+"{key: $TAINT, effect: NoSchedule}"}]
		imageGCHighThresholdPercent: 100
		evictionHard: {nodefs.available: 0%}
	END
	kubeconfig "system:node:$n"
	on "$n" sh -c "containerd -c '$d/containerd.toml' >>'$d/containerd.log' 2>&1 &"
	await quiet on "$n" ctr version || fail "containerd on $n: $(tail -1 "$d/containerd.log")"
	[ -e "$d/kubelet.log" ] || for f in "$RIG"/images/*.tar; do import "$n" "$f"; done
	on "$n" sh -c "kubelet --config='$d/kubelet.yaml' --kubeconfig='$RIG/system:node:$n.conf' --node-ip=$address --root-dir=${KUBELET_DIR:-/var/lib/kubelet} >>'$d/kubelet.log' 2>&1 &"
}
ready() {
	await quiet kubectl get node "$@" && quiet kubectl wait --timeout=120s --for=condition=Ready node "$@" &&
		await quiet kubectl get serviceaccount default || fail "nodes not ready: $(tail -qn1 "$RIG"/?/kubelet.log)"
}

# cut_off NODE, reconnect NODE: all its packets vanish. crash NODE: its power fails; "boot" starts it again.
cut_off() { ip rule add iif "to-$1" blackhole pref 5; ip rule add to "$(address_of "$1")" blackhole pref 5; }
reconnect() { ip rule del iif "to-$1" blackhole pref 5; ip rule del to "$(address_of "$1")" blackhole pref 5; }
crash() {
	ip link del "to-$1"
	echo 1 >"$RIG_CGROUP/$1/cgroup.kill"
	rm "$RIG/$1/pid"
}

# shut_down NODE PROGRAMS: as systemd does it, the kubelet, containerd and each process of each container get SIGTERM at
# once. When the PROGRAMS, a pattern, have ended by themselves, the rest is killed. "crash" then switches the node off.
# shellcheck disable=SC2046
shut_down() {
	quiet kill -TERM $(stopped_by_init "$1")
	TIMEOUT=90 await has_none "$1" "$2" || fail "$2 keeps $1 from shutting down"
	quiet kill -KILL $(stopped_by_init "$1")
	TIMEOUT=30 await has_none "$1" . || fail "these hang on $1: $(ps -o stat,args -p "$(stopped_by_init "$1" | paste -sd,)")"
}
has_none() { ! stopped_by_init "$1" | sed 's|.*|/proc/&/comm|' | xargs -r cat 2>/dev/null | grep -q "$2"; }
stopped_by_init() {
	local pid
	for pid in $(cat "$RIG_CGROUP/$1/system/cgroup.procs"); do grep -qsxE 'kubelet|containerd' "/proc/$pid/comm" && echo "$pid"; done
	find "$RIG_CGROUP/$1" -mindepth 2 -name cgroup.procs -not -path '*/system/*' -exec cat {} + 2>/dev/null
}

# pause NODE, resume NODE: all its processes stand still, as those of a virtual machine can.
pause() { echo 1 >"$RIG_CGROUP/$1/cgroup.freeze"; }
resume() { echo 0 >"$RIG_CGROUP/$1/cgroup.freeze"; }
