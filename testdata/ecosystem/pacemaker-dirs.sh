# Gives a node of a lab its own of the folders that Pacemaker writes to.
set -eu
for dir in /dev/shm /var/log /var/lib/pacemaker /var/lib/corosync; do mount -t tmpfs own $dir; done
install -d -o hacluster -g haclient /var/lib/pacemaker/{cib,pengine,cores} /var/log/pacemaker
