# shellcheck shell=bash
# A cluster as operators have it, and what they do to it. It has a tainted control plane and two workers, the kubelet's folder
# is that of MicroK8s, and /var/lib/urbd is a small file system. The array "nodes" has their names, the control plane's first.

KUBELET_DIR=/var/lib/snap/kubelet
nodes=(a b c) unused=(d e f g h)

field_cluster() {
	local i
	cluster_without_nodes
	for i in "${!nodes[@]}"; do set_up "$i"; done
	ready "${nodes[@]}"
}

# set_up INDEX: installs and boots a machine.
set_up() {
	local node=${nodes[$1]} taint=
	local lib=$RIG/$node/lib
	[ "$1" != 0 ] || taint=node-role.kubernetes.io/control-plane
	mkdir -p "$lib/urbd" "$lib${KUBELET_DIR#/var/lib}" && ln -s "$KUBELET_DIR" "$lib/kubelet" &&
		mkfs.ext4 -q -m0 "$RIG/$node/disk" 2G >/dev/null && mount -o loop,noinit_itable "$RIG/$node/disk" "$lib/urbd" || fail "the disk of $node"
	TAINT=$taint boot "$node"
}

# scrap INDEX: the machine is gone for good, and its Node is deleted. Only its logs stay.
scrap() {
	local node=${nodes[$1]}
	crash "$node"
	quiet kubectl delete node "$node" || fail "the Node $node stays"
	umount -l "$RIG/$node/lib/urbd" && await quiet rm -rf "${RIG:?}/$node"/{lib,disk} && mv "$RIG/$node" "$RIG/$node.$SECONDS" || fail "the disk of $node stays"
	unused+=("$node")
}

# add INDEX: a machine with another name takes the place of one that was scrapped.
add() {
	nodes[$1]=${unused[0]} unused=("${unused[@]:1}")
	set_up "$1"
	ready "${nodes[$1]}"
}

# replace INDEX: does what a tool for node pools does, which knows nothing of urbd.
replace() {
	kubectl drain "${nodes[$1]}" --ignore-daemonsets --delete-emptydir-data --timeout=400s >"$RIG/drain.log" 2>&1 || fail "the drain: $(tail -3 "$RIG/drain.log"; story)"
	scrap "$1"
	add "$1"
}

volume_of() { kubectl get pvc "data-$1" -o 'jsonpath={.spec.volumeName}'; }
disks_of() { find "$RIG"/?/lib/urbd/volumes -name "$(volume_of "$1").*" -size +1M; }
has_disk() { disks_of "$1" | grep -q "^$RIG/$2/"; } # POD NODE

# trim POD: discards the free room of its volume, and makes sure that the discard has reached the disks.
trim() {
	local node disk mark=trimmed-$RANDOM-$SECONDS
	node=$(node_of "$1")
	quiet kubectl exec "$1" -- sh -c "yes $mark | head -c 16m >/data/ballast; sync /data/ballast && rm /data/ballast && sync -f /data" || fail "no ballast in $1: $(story)"
	on "$node" fstrim "$KUBELET_DIR/pods/$(kubectl get pod "$1" -o 'jsonpath={.metadata.uid}')/volumes/kubernetes.io~csi/$(volume_of "$1")/mount" || fail "fstrim in $1"
	for disk in $(disks_of "$1"); do
		[ "$(grep -ac "$mark" "$disk")" -lt 100000 ] || fail "the discard has not reached $disk"
	done
}

# fill_pools, empty_pools: other files take each free block of the nodes' /var/lib/urbd, and give it back.
fill_pools() {
	local node size i
	for node in "${nodes[@]}"; do
		mkdir "$RIG/$node/lib/urbd/filler"
		for size in 256M 16M 1M 64K 4K; do
			while quiet fallocate -l $size "$RIG/$node/lib/urbd/filler/$((++i))"; do :; done
			sync -f "$RIG/$node/lib/urbd"
		done
	done
}
empty_pools() { rm -r "$RIG"/?/lib/urbd/filler; }

# writes_much POD: a pod writes into room that it has not used since the trim.
writes_much() {
	quiet timeout 120 kubectl exec "$1" -- sh -c 'dd if=/dev/zero of=/data/ballast bs=1M count=48 conv=fsync && rm /data/ballast' || fail "$1 cannot use its room: $(story)"
}

names_rescue() { { health || true; } | grep "^CRITICAL $1" | grep -q "urbd-csi rescue $1"; }

# lose_two SURVIVOR POD...: the two other nodes are lost for good. The volumes go on as the manual says, and new nodes come later.
lose_two() {
	local i pod lost=()
	for i in "${!nodes[@]}"; do [ "${nodes[i]}" = "$1" ] || lost+=("$i"); done
	for i in "${lost[@]}"; do pause "${nodes[i]}"; done # Both end at the same moment.
	for i in "${lost[@]}"; do scrap "$i"; done
	for pod in "${@:2}"; do
		TIMEOUT=300 PAUSE=2 await names_rescue "$(volume_of "$pod")" || fail "health does not name the rescue of $pod: $(story)"
		timeout 300 kubectl -n urbd exec deployment/urbd-csi-controller -- urbd-csi rescue "default/data-$pod" --yes || fail "the rescue of $pod: $(story)"
	done
	for pod in "${@:2}"; do writes "$pod"; done
	say "the pods write on $1 alone"
	for i in "${lost[@]}"; do add "$i"; done
}
