// Package folders names the folders in which the daemon and the tools look for each other's files.
package folders

const (
	// Run has what lasts until a reboot, unless the daemon was given another run directory.
	Run = "/run/urbd"
	// VarLib has what a node stores beside the meta data.
	VarLib = "/var/lib/urbd"
	// Pool has the disks of the CSI driver. A file in it keeps all its room, whatever is discarded or zeroed.
	Pool = VarLib + "/volumes"
	// Etc has the files that urbdadm writes for a resource.
	Etc = "/etc/urbd.d"
	// Units has the administrator's own units of systemd.
	Units = "/etc/systemd/system"
	// DRBDVarLib is where DRBD's tools have noted the sizes of disks. urbd only reads there.
	DRBDVarLib = "/var/lib/drbd"
)
