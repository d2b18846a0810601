package main

import (
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
)

// watchInterval is how often the screen is drawn.
const watchInterval = time.Second

// watch shows the state on one screen until the user quits.
func watch(t *tool, c *call) int {
	if !terminal.Is(t.out) {
		return t.refuse(exitUsage, refusal.Because("%s: --watch needs a terminal. Programs follow changes with 'events2'", t.name).
			Then("Leave --watch out, or give ssh the option -t."))
	}
	paint, err := newPainter(t.out, c)
	if err != nil {
		return t.fail(err)
	}
	name := c.id.ResourceName
	if name == "all" {
		name = ""
	}
	sig := make(chan os.Signal, 1)
	signal.Notify(sig, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGWINCH)
	keys := make(chan byte)
	defer rawKeys(t.in, keys)()
	fmt.Fprint(t.out, "\x1b[?1049h\x1b[?25l")       // another screen, no cursor
	defer fmt.Fprint(t.out, "\x1b[?25h\x1b[?1049l") // and back
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	for {
		t.draw(paint, name)
		select {
		case <-tick.C:
		case s := <-sig:
			if s != syscall.SIGWINCH {
				return exitOK
			}
		case k := <-keys:
			if k == 'q' {
				return exitOK
			}
		}
	}
}

// draw reads the state and shows it in place of what was there.
func (t *tool) draw(paint painter, name string) {
	width, height := terminal.Size(t.out)
	host, _ := os.Hostname()
	s := &screen{paint: paint, width: width, height: height - 1, node: host}
	title := fmt.Sprintf("urbd on %s   %s", host, time.Now().Format(time.TimeOnly))
	all, err := loadState(name)
	lines := []string{title, "", "The state is not known: " + fmt.Sprint(err)}
	if err == nil {
		lines = s.lines(title, all)
	}
	fmt.Fprint(t.out, "\x1b[H"+strings.Join(lines, "\x1b[K\n")+"\x1b[K\x1b[J")
}

// loadState returns the state of a resource, or of all. It dials anew each time, and so finds a daemon that was
// replaced.
func loadState(name string) (all []control.Resource, err error) {
	loaded, err := client.Examine(name)
	if err != nil {
		return nil, err
	}
	all = loaded.Resources
	if name != "" && len(all) == 0 {
		return nil, fmt.Errorf("%s: no such resource is up. Run 'urbdadm up %[1]s'", name)
	}
	return all, nil
}

// rawKeys passes on keys as they are pressed, and keeps them off the screen until restore is called.
func rawKeys(in any, keys chan<- byte) (restore func()) {
	f, ok := in.(*os.File)
	if !ok {
		return func() {}
	}
	old, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	if err != nil {
		return func() {}
	}
	raw := *old
	raw.Lflag &^= unix.ICANON | unix.ECHO
	_ = unix.IoctlSetTermios(int(f.Fd()), unix.TCSETS, &raw)
	go func() {
		for b := make([]byte, 1); ; {
			if n, err := f.Read(b); n == 0 || err != nil {
				return
			}
			keys <- b[0]
		}
	}()
	return func() { _ = unix.IoctlSetTermios(int(f.Fd()), unix.TCSETS, old) }
}
