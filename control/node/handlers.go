package node

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/ondisk/lasthandlers"
	"github.com/urbd/urbd/internal/ondisk/nohandler"
	"github.com/urbd/urbd/internal/proc/umh"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// handlers runs the programs of the handlers section. Like DRBD's usermode helper it calls urbdadm,
// because only urbdadm knows the configuration.
type handlers resource

// Run implements engine.Handlers. It returns the exit status, which is 0 also where no handler is
// configured. Mirrors drbd_khelper, except that a handler which could not be run, or was killed, has not
// agreed: no resync begins and no peer counts as fenced.
func (h *handlers) Run(k replication.Handler) int {
	r := (*resource)(h)
	if r.n.cfg.Adm == "" {
		return 0
	}
	s := r.status()
	v, c := r.volumeByNumber(k.Vol), r.connectionAt(s, k.Conn)
	r.announceHandler(genl.NotifyCall, k.Name, v, c, 0)
	if r.skipsHandler(k.Name, v, c) {
		return 0
	}
	end, err := r.n.umh.Run(&umh.Call{Args: []string{r.n.cfg.Adm, k.Name, r.name()}, Env: r.handlerEnv(&k, s, v, c)})
	lvl := zerolog.InfoLevel
	if end.Exit >= umh.NotRun {
		lvl = zerolog.WarnLevel
	}
	ev := r.log.WithLevel(lvl).EmbedObject(logbook.Shown).Err(err).Str("handler", k.Name).Int("exit", end.Exit)
	if end.Output != "" {
		ev = ev.Str("output", end.Output)
	}
	ev.Msg("handler ended") // checkHandlerExit logs a failure once more, for health.
	r.checkHandlerExit(k.Name, end.Exit)
	if c != nil && strings.HasPrefix(k.Name, "before-resync-") {
		r.noteResyncHandler(c, wasNotRun(&end))
	}
	r.announceHandler(genl.NotifyResponse, k.Name, v, c, end.Exit<<8)
	return end.Exit
}

// wasNotRun reports whether a handler has given no answer of its own: it could not be started, or was killed.
func wasNotRun(end *umh.End) bool {
	return end.Exit >= notExecutable || end.Exit != 0 && strings.HasSuffix(end.Output, lasthandlers.NotRun)
}

// notExecutable is the lowest exit code with which a shell says that a program did not come to its own end.
const notExecutable = 126

var failedHandler = logbook.Finding.About(logbook.Handler).Then("Correct the section 'handlers' of the configuration, or the program that it names.")

// checkHandlerExit logs an error if a handler could not be run, or if fence-peer has not fenced. Other exit codes are a
// handler's way to say no.
func (r *resource) checkHandlerExit(name string, exit int) {
	const firstFenced, lastFenced = 3, 7 // The answers of fence-peer that DRBD defines.
	isFencing := name == "fence-peer"
	switch {
	case exit >= notExecutable, isFencing && (exit < firstFenced || exit > lastFenced):
		r.log.Error().EmbedObject(failedHandler).Str("why", fmt.Sprintf("%s has ended with the exit code %d", name, exit)).Msg("a handler has failed")
	case isFencing:
		r.n.cfg.Logbook.Forget(r.name(), logbook.Handler)
	}
}

// handlerEnv returns the environment of a handler. v is nil if the event is not about a volume, and c
// is nil if it is not about a connection.
func (r *resource) handlerEnv(k *replication.Handler, s *replication.Status, v *volume, c *connection) []string {
	env := []string{"HOME=/", "TERM=linux", "PATH=/sbin:/usr/sbin:/bin:/usr/bin"}
	r.mu.Lock()
	defer r.mu.Unlock()
	if v != nil {
		env = append(env, fmt.Sprintf("DRBD_MINOR=%d", v.minor), fmt.Sprintf("DRBD_VOLUME=%d", v.number))
		if v.disk != nil {
			env = append(env, "DRBD_BACKING_DEV="+v.disk.BackingDev)
		}
	}
	if c == nil {
		return env
	}
	if strings.Contains(k.Name, "fence") {
		env = append(env, fmt.Sprintf("UP_TO_DATE_NODES=0x%08X", upToDateNodes(s, k.Name == "fence-peer")))
	}
	env = append(env, fmt.Sprintf("DRBD_PEER_NODE_ID=%d", c.peer), "DRBD_CSTATE="+k.State.String())
	if len(c.paths) > 0 {
		mine, peers := c.paths[0].MyAddr.AddrPort.Addr(), c.paths[0].PeerAddr.AddrPort.Addr()
		env = append(env, "DRBD_MY_ADDRESS="+mine.StringExpanded(), "DRBD_MY_AF="+addressFamily(mine.Is6()),
			"DRBD_PEER_ADDRESS="+peers.StringExpanded(), "DRBD_PEER_AF="+addressFamily(peers.Is6()))
	}
	if v != nil {
		return env
	}
	for _, v := range r.volumes {
		env = append(env, fmt.Sprintf("DRBD_MINOR_%d=%d", v.number, v.minor))
		if v.disk != nil {
			env = append(env, fmt.Sprintf("DRBD_BACKING_DEV_%d=%s", v.number, v.disk.BackingDev))
		}
	}
	return env
}

// upToDateNodes returns the mask of the nodes that are UpToDate in all volumes that have a disk here.
// This node counts itself if it is Primary, or if it fences a peer in order to become Primary. Mirrors
// up_to_date_nodes.
func upToDateNodes(s *replication.Status, fence bool) uint64 {
	mask := ^uint64(0)
	for _, d := range s.Devices {
		if d.Disk < state.Inconsistent || d.Disk != state.UpToDate && s.Role != state.Primary && !fence {
			continue
		}
		m := uint64(1) << s.NodeID
		for _, c := range s.Conns {
			for _, p := range c.Devices {
				if p.Vol == d.Vol && p.Disk == state.UpToDate {
					m |= 1 << c.Peer
				}
			}
		}
		mask &= m
	}
	return mask
}

func addressFamily(six bool) string {
	if six {
		return "ipv6"
	}
	return "ipv4"
}

// announceHandler sends the event that a handler is being called, or has ended. status is in the format of
// wait(2). Mirrors notify_helper.
func (r *resource) announceHandler(t genl.Notification, name string, v *volume, c *connection, status int) {
	id := genl.Named(r.name())
	minor := uint32(genl.NoMinor)
	if v != nil {
		id.Volume, minor = v.number, v.minor
	}
	if c != nil {
		id.PeerNodeID = c.peer
	}
	r.n.publisher.send([]control.Event{{Type: t, Object: control.ObjectHelper, ID: id, Minor: minor,
		Helper: genl.HelperInfo{Name: name, Status: uint32(status)}}})
}

// skipsHandler reports whether a handler is known not to be configured, so that urbdadm need not be run.
// Listeners are then told of the handler's end as if it had run.
func (r *resource) skipsHandler(name string, v *volume, c *connection) bool {
	program := filepath.Base(r.n.cfg.Adm) // An administrator's own program need not go by our configuration.
	if !slices.Contains(nohandler.Handlers, name) || program != "urbdadm" && program != "drbdadm" || !nohandler.Holds(r.n.cfg.RunDir, r.name(), name) {
		return false
	}
	r.announceHandler(genl.NotifyResponse, name, v, c, 0)
	return true
}
