package adm

import "github.com/urbd/urbd/control/config"

// A stage is a phase of up and adjust. All resources finish one stage before any starts the next. In the names,
// PrepDown removes objects and PrepUp creates them.
type stage uint8

// The stages, in order.
const (
	stagePrereq stage = iota
	stageResource
	stageDiskPrepDown
	stageDiskPrepUp
	stageNetDisconnect
	stageNetPrepDown
	stageNetPrepUp
	stageNetPath
	stageNet
	stagePeerDevice
	stageDisk
	stageNetConnect
	stageTurns // All calls for the connections that are changed one after the other (adjustnet.go).
	numStages
)

// stageLabel is what adjust-with-progress calls a stage.
var stageLabel = [numStages]string{"create res", "adjust res", "prepare disk", "prepare disk", "adjust net",
	"prepare net", "prepare net", "adjust net", "adjust net", "adjust peer_devices", "adjust disk", "attempt to connect", "one by one"}

// fatal reports whether a failure in s makes the rest pointless for its resource.
func (s stage) fatal() bool {
	switch s {
	case stagePrereq, stageDiskPrepDown, stageDiskPrepUp, stageNetPrepDown, stageNetPrepUp, stageTurns:
		return true
	}
	return false
}

// stages is what up and adjust have to do.
type stages struct {
	calls [numStages][]*call
	plans []*plan // The plans that the calls come from.
}

func (s *stages) add(at stage, calls ...*call) { s.calls[at] = append(s.calls[at], calls...) }

// join adds what other has, each call in its stage.
func (s *stages) join(other *stages) {
	for at, calls := range other.calls {
		s.add(stage(at), calls...)
	}
}

func (s *stages) empty() bool {
	for _, calls := range s.calls {
		if len(calls) > 0 {
			return false
		}
	}
	return true
}

// queueNew queues everything that t consists of. reset makes options that the
// configuration leaves out return to their defaults.
func (a *app) queueNew(t target, s *stages, reset bool) {
	s.add(stagePrereq, a.newResource(t)...)
	for _, v := range t.volumes() {
		s.add(stageDiskPrepUp, a.newMinor(t, v))
		if !v.Diskless() && !a.has("skip-disk") {
			s.add(stageDisk, a.attach(t, v)...)
		}
	}
	if a.has("skip-net") {
		return
	}
	for _, k := range t.links() {
		a.queueNewPeer(t, k, s, reset)
	}
}

// queueNewPeer queues a connection with its paths, options, and the connecting.
func (a *app) queueNewPeer(t target, k config.Link, s *stages, reset bool) {
	s.add(stageNetPrepUp, a.newPeer(t, k))
	for _, p := range k.Paths {
		s.add(stageNetPath, pathCall("new-path", t, peerID(k), p.Ends[k.Side].Address, p.Remote(k.Side)))
	}
	volumes := k.VolumesOf(t.host)
	if reset {
		volumes = t.host.Volumes
	}
	for _, v := range volumes {
		a.queuePeerDevice(t, k, v, s, reset)
	}
	s.add(stageNetConnect, a.connect(t, k))
}

// queuePeerDevice queues the options of a peer device, if there are any.
func (a *app) queuePeerDevice(t target, k config.Link, v *config.Volume, s *stages, reset bool) {
	list := k.PeerDevice(t.host, v.VNR)
	if len(list) == 0 {
		return
	}
	args := []string{t.res.Name, peerID(k), itoa(v.VNR)}
	if reset {
		args = append(args, "--set-defaults")
	}
	s.add(stagePeerDevice, setup(t.res.Name, "peer-device-options", append(args, optionArgs(list)...)...))
}

// has reports whether the user gave a flag.
func (a *app) has(name string) bool { return a.given().Has(name) }
