package node

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
)

// Data in the page cache reach the disk before a demotion or the removal of a block device, whichever
// command causes it.
func TestNothingUnwrittenIsLost(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	for i, take := range []func(){
		func() { must(t, "secondary", n.Secondary(ctx, "r", false)) },
		func() { must(t, "secondary --force", n.Secondary(ctx, "r", true)) },
		func() {
			n.enlarge()
			must(t, "resize", n.Resize(ctx, 100, genl.ResizeParms{Force: true}))
		},
	} {
		must(t, "primary", n.Primary(ctx, "r", false))
		n.live(100)
		text := bytes.Repeat([]byte{byte('a' + i)}, 64<<10)
		n.ublk.dirtyPageCache(100, text)
		take()
		b, err := os.ReadFile(n.file)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(b[:len(text)], text) {
			t.Errorf("way %d: the data are lost", i)
		}
	}
}

// If the page cache cannot be written, the demotion says what it waits for, and changes nothing.
func TestDemotionThatCantWrite(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	must(t, "primary", n.Primary(ctx, "r", false))
	tag := n.live(100).info.SrvFlags
	must(t, "suspend-io", n.SuspendIO(ctx, 100, genl.SuspendIOParms{}))
	n.ublk.dirtyPageCache(100, bytes.Repeat([]byte("late"), 1024))
	r := n.Secondary(ctx, "r", false)
	if text := strings.Join(r.Info, "\n"); r.Code != genl.SSTimeout || !strings.Contains(text, "resume-io") || !strings.Contains(text, "10s") {
		t.Errorf("%v %q", r.Code, text)
	}
	if info := n.Snapshot()[0].Info; info.Role != genl.RolePrimary || n.live(100).info.SrvFlags != tag {
		t.Errorf("after the refusal: %+v", info)
	}
	must(t, "resume-io", n.ResumeIO(ctx, 100))
	must(t, "secondary", n.Secondary(ctx, "r", false))
	b, err := os.ReadFile(n.file)
	if err != nil || !bytes.HasPrefix(b, []byte("latelate")) {
		t.Errorf("%v, on the disk: %q", err, b[:8])
	}
}

// A missing quorum is named as the reason why the page cache cannot be written.
func TestWritingWaitsForQuorum(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	must(t, "primary", n.Primary(ctx, "r", false))
	opts := controltest.NewResourceOpts()
	opts.NodeID, opts.Quorum = n.id, 2
	must(t, "resource-options", n.ResourceOpts(ctx, "r", opts))
	must(t, "asking the resource", n.change(ctx, "r", func(r *resource) control.Result {
		if why := r.whatIOWaitsFor(r.volumeList()[0]); !strings.Contains(why, "until this node has quorum") {
			t.Errorf("The reason is %q.", why)
		}
		return control.OK()
	}))
}
