#!/bin/busybox sh
# First program of the guest, in the initramfs: makes this machine's files the
# root, with everything that is written kept in memory.
export PATH=/bin
/bin/busybox --install -s /bin

fail() {
	echo "guest init: $*"
	if [ -e /dev/port ]; then printf '\1' | dd of=/dev/port bs=1 seek=244 2>/dev/null; fi
	poweroff -f
}

mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
for m in $(cat /modules/order); do
	insmod "$m" || fail "cannot load $m"
done

p9="trans=virtio,version=9p2000.L,msize=524288"
mount -t 9p -o "$p9,ro,cache=loose" root /lower || fail "cannot mount the host's root"
mount -t tmpfs -o size=75% rw /rw
mkdir /rw/upper /rw/work
mount -t overlay -o lowerdir=/lower,upperdir=/rw/upper,workdir=/rw/work root /root || fail "cannot mount the root"

mkdir -p /root/proc /root/sys /root/dev /root/run /root/tmp /root/result /root/checkout
# Before anything is mounted over it, wherever it lies.
mount --bind "/root$(cat /folder)" /root/checkout || fail "cannot see $(cat /folder)"
mount --move /proc /root/proc
mount --move /sys /root/sys
mount --move /dev /root/dev
mount -t tmpfs -o mode=755 run /root/run
mount -t tmpfs tmp /root/tmp
# Uncached: a file that is still open when the machine dies has to be there.
mount -t 9p -o "$p9,cache=none" result /root/result || fail "cannot mount the result directory"

# Debian's /lib is a link to usr/lib; without merged /usr it is a directory.
lib=/root/usr/lib
[ -L /root/lib ] || lib=/root/lib
version=$(uname -r)
mkdir -p "$lib/modules/$version"
mount -t 9p -o "$p9,ro,cache=loose" modules "$lib/modules/$version" || fail "cannot mount the modules"

mkdir -p /root/run/guest
cp /bin/busybox /stage2 /root/run/guest/
mkdir -p /root/usr/local/lib/guest
cp -r /lib/. /root/usr/local/lib/guest/
# The shell is the host's: busybox prefers its own applets to the programs in PATH.
exec switch_root -c /dev/ttyS0 /root /bin/sh /run/guest/stage2
fail "cannot enter the root"
