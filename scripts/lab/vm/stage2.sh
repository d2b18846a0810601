# Second program of the guest, process 1 on the final root: gives the command the
# surroundings of a small Debian system, runs it and reports its exit status.
box=/run/guest/busybox
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

mkdir -p /dev/pts /dev/shm /run/lock /run/drbd /var/lib/drbd
chmod 1777 /tmp /run/lock
mount -t devpts -o gid=5,mode=620,ptmxmode=666 devpts /dev/pts
mount -t tmpfs shm /dev/shm
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t debugfs debugfs /sys/kernel/debug
mount -t tracefs tracefs /sys/kernel/tracing
for f in fd:/proc/self/fd stdin:/proc/self/fd/0 stdout:/proc/self/fd/1 stderr:/proc/self/fd/2; do
	[ -e "/dev/${f%%:*}" ] || ln -s "${f#*:}" "/dev/${f%%:*}"
done
$box hostname guest
$box ip link set lo up
$box dmesg -n 5
echo "guest: up after $($box cut -d' ' -f1 /proc/uptime) s"

# pump NAME makes the pipe /run/guest/NAME and carries it to the virtio port of
# that name, which, unlike a pipe, can be opened only once. Ports are found by
# name: their numbers depend on the order of devices.
pump() {
	$box mkfifo "/run/guest/$1"
	for p in /sys/class/virtio-ports/*; do
		[ "$($box cat "$p/name")" = "$1" ] || continue
		$box cat <"/run/guest/$1" >"/dev/${p##*/}" &
		pumps="$pumps $!"
	done
}

# drain waits until each of the pumps saw the end of the output, and a busy host took
# it. A daemon that the command left behind may hold a pipe open; it has 20 seconds.
drain() {
	n=0
	for p in $pumps; do
		while [ $n -lt 400 ] && $box kill -0 "$p" 2>/dev/null; do
			n=$((n + 1))
			$box usleep 50000
		done
	done
}

# The host wrote this script: shares, surroundings and the command, ending in $status.
. /result/.run

echo "guest: command ended with $status"
$box dmesg >/result/dmesg
drain
echo "$status" >/result/.status
# isa-debug-exit ends the machine at once: no device can hang at shutdown.
printf '\1' | $box dd of=/dev/port bs=1 seek=244 conv=notrunc 2>/dev/null
$box poweroff -f -n
