package adm

import (
	"io"
	"os"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/build"
	"github.com/urbd/urbd/replication/md"
)

// newFormat is the version of the meta data that create-md makes: that of the module which
// urbd is told to stand for.
func newFormat() string {
	if build.Module()[0] == 8 {
		return "v08"
	}
	return "v09"
}

// formatOf is the version of the meta data that a volume has, as urbdmeta wants it named.
// Pairs with a node of DRBD 8.4 have v08. Where there are none it is v09.
func formatOf(v *config.Volume) string {
	if sb, err := superblockOf(v); err == nil && sb.Version == md.V08 {
		return "v08"
	}
	return "v09"
}

func superblockOf(v *config.Volume) (sb md.Superblock, err error) {
	place, how := md.FlexExternal, os.O_RDONLY
	switch {
	case v.MetaDisk == "internal":
		place = md.Internal
		how |= os.O_EXCL // the daemon has it: a disk that hangs would keep us, and urbdmeta refuses it
	case v.MetaIndex >= 0:
		place = md.Placement(v.MetaIndex)
	}
	f, err := os.OpenFile(v.MetaDevice(), how, 0)
	if err != nil {
		return sb, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return sb, err
	}
	at, err := md.Locate(place, uint64(size))
	if err != nil {
		return sb, err
	}
	block := make([]byte, md.BlockSize)
	if _, err := f.ReadAt(block, int64(at)); err != nil {
		return sb, err
	}
	return md.Decode(block)
}
