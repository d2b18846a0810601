package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/health"
)

// screen lays out the state of resources for a terminal of a given size. Resources that need attention come first, and
// those that do not fit are counted.
type screen struct {
	paint         painter
	width, height int
	node          string // The name of this node.
}

// lines returns what to show, no more than fit, below a title.
func (s *screen) lines(title string, all []control.Resource) []string {
	var troubled, working, well [][]string
	repairing := 0
	for i := range all {
		r := &all[i]
		report := health.Evaluate(r, health.Context{Node: s.node, Now: time.Now()})
		switch text := s.resource(r, report.Findings); {
		case report.NeedsAdministrator():
			troubled = append(troubled, text)
		case report.Level != health.OK:
			repairing++
			working = append(working, text)
		case r.IsSyncing():
			working = append(working, text)
		default:
			well = append(well, text)
		}
	}
	title += fmt.Sprintf("   resources: %d", len(all))
	if n := len(troubled); n > 0 {
		title += ", " + s.paint.colour(red, fmt.Sprintf("to look at: %d", n))
	}
	if repairing > 0 {
		title += fmt.Sprintf(", being repaired: %d", repairing)
	}
	if len(troubled)+repairing == 0 {
		title += ", nothing to do"
	}
	out := []string{title, ""}
	blocks := append(append(troubled, working...), well...)
	for i, b := range blocks {
		room := s.height - len(out)
		if i < len(blocks)-1 {
			room-- // for the line that counts the rest
		}
		if len(b) > room && i == 0 && room > 1 { // Half of the first resource says more than none of it.
			return append(append(out, b[:s.height-len(out)-1]...), "... and more: make the terminal larger, or run 'urbdadm health'")
		}
		if len(b) > room {
			return append(out, fmt.Sprintf("... and %d more: make the terminal larger, or name a resource", len(blocks)-i))
		}
		out = append(out, b...)
	}
	return out
}

// resource is a line for the resource, one for each volume and peer, and what is wrong.
func (s *screen) resource(r *control.Resource, wrong []health.Finding) []string {
	var text bytes.Buffer
	w := &wrapper{out: &text, width: s.width}
	w.words(0, s.paint.colour("1", r.Name), " "+s.paint.role(r.Info.Role))
	for i := range r.Devices {
		d := &r.Devices[i]
		if isClient(d.Info.DiskState, d.Info.IntentionalDiskless) {
			w.words(0, fmt.Sprintf("  %d:%v", d.Volume, genl.Diskless), clientWord(r))
		} else {
			w.words(0, fmt.Sprintf("  %d:", d.Volume)+s.paint.disk(d.Info.DiskState))
		}
		if d.Info.IsOpen {
			w.words(0, "(in use)")
		}
	}
	w.newline()
	for i := range r.Connections {
		s.connection(w, r, &r.Connections[i])
	}
	risk := "" // A risk that equals the previous finding's is not printed again.
	for _, f := range wrong {
		mark, said := s.paint.colour(red, "!"), []string{f.Reason, f.Risk, f.Next}
		if f.SelfHealing {
			mark, said = "-", []string{f.Reason, f.Doing, f.Risk}
		}
		said = slices.DeleteFunc(said, func(text string) bool { return text == risk })
		risk = f.Risk
		for _, line := range terminal.Wrap(strings.Join(said, " "), s.width-7) {
			fmt.Fprintf(&text, "    %s %s\n", mark, line)
			mark = " "
		}
	}
	return strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")
}

func (s *screen) connection(w *wrapper, r *control.Resource, c *control.Connection) {
	w.words(2, c.Net.Name)
	if c.Info.State != genl.Connected {
		w.words(4, " "+s.paint.conn(c.Info.State))
		w.newline()
		return
	}
	w.words(4, " "+s.paint.peerRole(c.Info.Role))
	for i := range c.PeerDevices {
		pd := &c.PeerDevices[i]
		if isClient(pd.Info.DiskState, pd.Info.PeerIntentionalDiskless) {
			w.words(4, fmt.Sprintf("  %d:%v", pd.Volume, genl.Diskless), clientWord(r))
		} else {
			w.words(4, fmt.Sprintf("  %d:", pd.Volume)+s.paint.peerDisk(pd.Info.DiskState))
		}
	}
	w.newline()
	for i := range c.PeerDevices {
		pd := &c.PeerDevices[i]
		if pd.Info.ReplState <= genl.Established {
			continue
		}
		w.words(4, fmt.Sprintf("%d:", pd.Volume), s.paint.repl(pd.Info.ReplState))
		if p := progressText(r.Device(pd.Volume), pd); p != "" {
			w.words(8, p)
		}
		w.newline()
	}
}
