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
)
