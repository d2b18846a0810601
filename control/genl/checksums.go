package genl

// ChecksumsParms are the parameters of CmdChecksums. They are urbd's own.
type ChecksumsParms struct {
	Change ChecksumsChange `nla:"1,change"`
}

func (*ChecksumsParms) nest() Nest { return NestChecksumsParms }

// ChecksumsChange says what becomes of the checksums of a disk.
type ChecksumsChange uint32

const (
	ChecksumsExplain ChecksumsChange = iota // Nothing changes. The reply says what a disk without checksums needs to get them.
	ChecksumsAdd
	ChecksumsForget
	ChecksumsRemove

	// ChecksumsOffer has a disk get checksums as soon as it has the room, unless they were declined. It also holds for the
	// volume's next disks. urbdadm sends it, and the tools for DRBD do not, because their callers count on DRBD's sizes.
	// These disks also zero new room before the volume grows over it.
	ChecksumsOffer

	// ChecksumsMove is ChecksumsOffer, and also moves the checksums of a disk that has grown. The volume keeps its size.
	ChecksumsMove
)
