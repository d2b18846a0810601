package main

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

func TestWhichDisksGetChecksums(t *testing.T) {
	const drawn = md.ChecksumEpoch(1 << 63)
	// Each step is a command, or "data" that fill the volume or the disk, or an "attach" that agrees on the size.
	for steps, want := range map[string]md.ChecksumEpoch{
		"urbdmeta":                                              drawn,
		"drbdmeta":                                              md.NoChecksumEpoch,
		"drbdadm":                                               md.NoChecksumEpoch,
		"drbdmeta --checksums":                                  drawn,
		"urbdmeta --no-checksums":                               md.ChecksumsDeclined,
		"data, urbdmeta":                                        md.ChecksumsWanted,
		"drbdmeta, data, urbdmeta":                              md.ChecksumsWanted,
		"drbdmeta, attach, urbdmeta":                            md.ChecksumsWanted,
		"urbdmeta, data, urbdmeta":                              drawn,
		"urbdmeta, attach, data, urbdmeta":                      drawn,
		"urbdmeta, attach, data, drbdmeta":                      drawn,
		"urbdmeta, attach, data, wipe, urbdmeta":                drawn,
		"urbdmeta, attach, data, urbdmeta --al-stripes=2":       md.ChecksumsWanted,
		"urbdmeta, attach, urbdmeta --no-checksums":             md.ChecksumsDeclined,
		"urbdmeta --no-checksums, attach, urbdmeta":             md.ChecksumsDeclined,
		"urbdmeta --no-checksums, attach, urbdmeta --checksums": drawn,
	} {
		t.Run(steps, func(t *testing.T) {
			name := sparse(t, 64*mib)
			room, data := uint64(64*mib-44*kib), []byte(nil)
			for step := range strings.SplitSeq(steps, ", ") {
				switch words := strings.Fields(step); words[0] {
				case "data":
					data = bytes.Repeat([]byte{0xda}, int(room))
					f, err := os.OpenFile(name, os.O_WRONLY, 0)
					if err == nil {
						_, err = f.Write(data)
						f.Close()
					}
					if err != nil {
						t.Fatal(err)
					}
				case "attach":
					on(t, name, md.Internal, func(f *mdfile.File) {
						f.Super.EffectiveSize = unit.SectorsOf(room)
						if err := f.Store(); err != nil {
							t.Fatal(err)
						}
					})
				case "wipe":
					must(t, urbdmeta(t, "", "--force", "12", "v09", name, "internal", "wipe-md"))
				default:
					var said bytes.Buffer
					e := testEnv(t, "", &said, &said, append([]string{"--force", "12", "v09", name, "internal", "create-md", "1"}, words[1:]...))
					e.isForDRBDAdm = words[0] == "drbdadm"
					if !e.isForDRBDAdm {
						e.argv[0] = words[0]
					}
					if e.main() != 0 {
						t.Fatal(said.String())
					}
					on(t, name, md.Internal, func(f *mdfile.File) {
						if plan := f.StoredChecksums(); plan != nil {
							room = plan.Start
						}
					})
				}
			}
			on(t, name, md.Internal, func(f *mdfile.File) {
				if got := min(f.Super.ChecksumEpoch, drawn); got != want {
					t.Errorf("the seal is %x, want %x", got, want)
				}
			})
			if now, err := os.ReadFile(name); err != nil || !bytes.HasPrefix(now, data) {
				t.Errorf("data were overwritten (%v)", err)
			}
		})
	}
}
