package scenario

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/pair"
	"github.com/urbd/urbd/ublk"
)

// A Primary crashes with a write that has reached only its own disk. Its meta data are converted to version 8, and kernel
// DRBD attaches them and copies that write.
func TestKernel_ConvertedCrashedPrimary(t *testing.T) {
	for name, c := range map[string]struct {
		shape, steps string
		copiesAll    bool
	}{
		"same bitmap": {"1", "v08 create-md, v09 create-md 1, v08 create-md", false},
		"new bitmap":  {"3 --bitmap-block-size=16K", "v09 apply-al, v08 create-md", true},
	} {
		t.Run(name, func(t *testing.T) {
			l := lab.New(t, lab.Options{Nodes: []string{"uu-a", "uu-b"}, Root: []string{"kk-a"}, DiskMB: 16, Flakey: true, Modules: []string{"ublk_drv", "drbd"}})
			must(t, os.WriteFile("/sys/module/drbd/parameters/usermode_helper", []byte("disabled"), 0))
			must(t, pair.LoadPrograms(os.Getenv("URBD_BIN")))
			p := pair.New(l, "uu", 1)
			t.Cleanup(func() { must(t, p.Down()) })
			urbdmeta := func(line string) {
				words := strings.Fields(line)
				p.A.Run(append([]string{filepath.Join(os.Getenv("URBD_BIN"), "urbdmeta"), "--force", "-", words[0], p.A.Lower().Path, "internal"}, words[1:]...)...)
			}
			must(t, p.Each((*pair.Node).Wipe))
			urbdmeta("v08 wipe-md")
			urbdmeta("v09 create-md --no-checksums " + c.shape)
			for _, verb := range []string{"new", "attach", "connect"} {
				do(t, p, verb)
			}
			must(t, p.Await(time.Minute, "connection", func(a, b pair.State) bool { return a.Linked() && b.Linked() }))
			must(t, p.A.Do("new-current-uuid", "--clear-bitmap"))
			inSync(t, p)

			hot, cold := pair.Span{From: 5 << 20, Length: 4096}, pair.Span{From: 9 << 20, Length: 4096}
			must(t, p.A.Do("primary"))
			must(t, p.A.Write(4<<20, pair.Aligned(4096)))
			must(t, p.A.Restart())
			deleteDeadDevice(t, p.A.Minor)
			lone := pair.Aligned(4096)
			copy(lone, "only on the disk of the Primary")
			must(t, p.A.Poke(hot.From, lone))
			must(t, p.A.Poke(cold.From, lone)) // Only a full resync copies this block.
			for line := range strings.SplitSeq(c.steps, ",") {
				urbdmeta(line)
			}

			must(t, p.A.Migrate(l.Node("kk-a")))
			inSync(t, p)
			for span, want := range map[pair.Span]bool{hot: true, cold: c.copiesAll} {
				got, err := p.B.Data(span)
				must(t, err)
				if bytes.Equal(got, lone) != want {
					t.Errorf("the block at byte %d was copied: %v, want %v", span.From, !want, want)
				}
			}
		})
	}
}

// deleteDeadDevice removes the device of a killed daemon, as the crash of its machine would.
func deleteDeadDevice(t *testing.T, id int) {
	driver, err := ublk.NewController()
	must(t, err)
	defer driver.Close()
	must(t, driver.Delete(t.Context(), id))
}
