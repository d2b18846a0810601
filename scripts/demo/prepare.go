package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab/vm"
)

// prepared is a directory with all that the play needs: programs, configuration,
// and the list of the tree's files.
type prepared struct {
	dir string // absolute
	t   tree
}

// configFiles are read by the nodes as they are.
var configFiles = []string{"testdata/demo.conf", "testdata/demo.res"}

// prepare installs what is missing, builds, and lists the tree.
func prepare(ctx context.Context) (*prepared, error) {
	start := time.Now()
	root, err := gotool.Run(ctx, "list", "-m", "-f", "{{.Dir}}")
	if err == nil {
		err = os.Chdir(strings.TrimSpace(root))
	}
	if err != nil {
		return nil, err
	}
	deps := exec.CommandContext(ctx, "scripts/deps")
	deps.Stdout, deps.Stderr = os.Stdout, os.Stdout
	if err := deps.Run(); err != nil {
		return nil, fmt.Errorf("scripts/deps: %w", err)
	}
	p := &prepared{}
	if p.dir, err = filepath.Abs("out/demo"); err != nil {
		return nil, err
	}
	if err := os.RemoveAll(p.dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(p.dir, 0o755); err != nil {
		return nil, err
	}
	if err := gotool.Build(ctx, p.dir, "./cmd/urbd", "./cmd/urbdadm", "./cmd/urbdsetup", "./cmd/urbdmeta", "./scripts/demo"); err != nil {
		return nil, err
	}
	for _, f := range configFiles {
		text, err := os.ReadFile(f)
		if err == nil {
			err = os.WriteFile(filepath.Join(p.dir, filepath.Base(f)), text, 0o644)
		}
		if err != nil {
			return nil, err
		}
	}
	say("programs are built (%v)", time.Since(start).Round(100*time.Millisecond))
	return p, p.listTree(ctx)
}

// listTree chooses the tree to copy from Go's own files: they are on every machine
// that gets so far.
func (p *prepared) listTree(ctx context.Context) error {
	start := time.Now()
	goroot, err := gotool.Run(ctx, "env", "GOROOT")
	if err != nil {
		return err
	}
	p.t, err = chooseTree(strings.TrimSpace(goroot), treeSize)
	if err != nil {
		return err
	}
	say("the tree to copy: %v from %s (%v)", p.t, p.t.Root, time.Since(start).Round(100*time.Millisecond))
	return p.t.save(filepath.Join(p.dir, treeFile))
}

// inGuest is where a guest keeps what the play needs: in memory, seen by all nodes.
const inGuest = "/tmp/demo"

// playInGuest boots a guest and runs the play in it.
func (p *prepared) playInGuest(ctx context.Context, o options) error {
	// On a busy machine the copies take minutes, so each one shows its progress by a line.
	script := fmt.Sprintf(`mkdir %[2]s && for f in %[1]s/*; do echo "demo: the guest gets ${f##*/}"; cp "$f" %[2]s/; done; exec %[3]s`,
		logDir, inGuest, quoted(o.args("-supervise", inGuest)))
	c := vm.Config{
		Args: []string{"sh", "-c", script}, CPUs: o.cpus, MemMB: o.mem,
		Result: p.dir, Say: func(f string, a ...any) { say(f, a...) },
	}
	if os.Getenv("URBD_TIME_SCALE") == "" { // A guest cannot see the load of this machine.
		c.Env = []string{fmt.Sprintf("URBD_TIME_SCALE=%.1f", overload())}
	}
	for _, own := range []string{"/tmp/", "/run/", "/dev/"} { // a guest has its own
		if strings.HasPrefix(p.t.Root, own) {
			c.Shares = append(c.Shares, p.t.Root)
		}
	}
	for try := 1; ; try++ {
		var r vm.Result
		booting := func() bool { return exists(filepath.Join(p.dir, "console.log")) } // The downloads come before that.
		err := watchOutput(ctx, o.silence(), os.Stdout, booting, func(ctx context.Context, out io.Writer) (err error) {
			c.Stdout, c.Stderr = out, out
			r, err = vm.Run(ctx, c)
			return err
		})
		if err == nil {
			return p.verdict(r.Status)
		}
		if ctx.Err() != nil || !p.emulatorFault() || try == tries {
			return err
		}
		say("WARNING: the emulator broke the guest's kernel, starting again")
	}
}

// tries bounds how often the play begins anew after an emulatorFault.
const tries = 3

// emulatorFault tells whether QEMU's emulation lost its race with a kernel that
// patches its own code: the breakpoint of the patch is met where none should be.
// Nothing that runs in the guest can cause that.
func (p *prepared) emulatorFault() bool {
	text, err := os.ReadFile(filepath.Join(p.dir, "console.log"))
	return err == nil && bytes.Contains(text, []byte("Oops: int3:"))
}

// verdictFile holds the play's reason if it failed.
const verdictFile = "reason"

// verdict turns the play's exit status into an error with its reason.
func (p *prepared) verdict(status int) error {
	if status == 0 {
		return nil
	}
	reason, err := os.ReadFile(filepath.Join(p.dir, verdictFile))
	if err != nil {
		return fmt.Errorf("the play ended with status %d and no reason", status)
	}
	return fmt.Errorf("%s", bytes.TrimSpace(reason))
}
