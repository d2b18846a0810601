package rules

import (
	"fmt"
	"time"
)

// This file has the Machine, and the rules for starting, running and stopping the service. standby.go decides when a
// node tries to become Primary, and failure.go what follows a failure. All times count from the boot. A lease is a
// majority's confirmation that this node is still the Primary, and a holder is a process that uses a volume.

// Phase is how far the service has got on this node.
type Phase uint8

// The phases, in their order.
const (
	Standby Phase = iota
	Mounting
	Addressing // The node waits until its predecessor's addresses have gone.
	Launching  // The units start.
	Running
	Halting // The units stop.
	Unmounting
	Demoting
)

func (p Phase) String() string {
	return [...]string{"standby", "mounting", "waiting for the address", "starting the units", "running", "stopping the units", "unmounting", "demoting"}[p]
}

// jobOf is the job that ends each phase.
var jobOf = map[Phase]Job{Mounting: Mount, Launching: StartUnits, Halting: StopUnits, Unmounting: Unmount, Demoting: Demote}

// Safety does not depend on these times: quorum fences the data, and the lifetime fences the address.
const (
	// quorumGrace lets a Primary ride out the upgrade of a peer that it needs for quorum, and a short network outage.
	quorumGrace = 5 * time.Second
	// confirmTimeout is longer than the 20 seconds for which the peers wait for a daemon that is being upgraded.
	confirmTimeout = 30 * time.Second

	// busyVolumeGrace is how long a volume may stay open after its file system has been synced and unmounted. Whatever
	// still has it open is out of the promoter's reach, and a forced demotion loses none of the service's data.
	busyVolumeGrace = 10 * time.Second

	// hungStopGrace is how long programs may take to stop after their check or their file system has failed.
	hungStopGrace = 10 * time.Second
	killPause     = 5 * time.Second

	stopRetryPause = time.Second
	afterStopPause = time.Second     // After a stop. Meanwhile "urbdadm move" can take back a move that has failed here.
	rebootPause    = 5 * time.Second // The forced demotion gets this long to end a stop that hangs.
)

// A Machine is the state of a promoter. The zero value is that of a node which does not run the service.
type Machine struct {
	Phase    Phase
	Why      string // The reason for the last stop.
	Stuck    string // Why the stop does not end, once it has taken too long.
	Failures int    // How often in a row the service has failed here.
	Failure  string // The last of these errors.

	job       Job           // The job that is under way.
	jobError  string        // The last error of a job of this stop.
	blockedAt time.Duration // When the demotion of this stop was first refused, or 0.
	retryAt   time.Duration // No job of a stop begins before then.
	killAt    time.Duration // The programs are not killed again before then.
	forceAt   time.Duration // No forced demotion is asked for before then.
	isEvicted bool          // The holders have been killed since this node was last seen as Primary.

	lastStep time.Duration
	idle     time.Duration // The idle time that the last step has allowed.
	since    time.Duration // When the start, the run or the stop began.
	upSince  time.Duration // Since then the daemon has shown the resource, or 0.
	quorumAt time.Duration // When the daemon last showed quorum, or showed nothing.
	// When a majority last confirmed the lease, or when the wait for that began.
	confirmedAt time.Duration

	standby      standby
	failureState failureState
	address      address
}

// Resume returns the Machine of a promoter that continues in the phase of its predecessor. Every job is idempotent.
// hasAddresses is true if the kernel still has the addresses, in which case no other node has them.
func Resume(now time.Duration, phase Phase, hasAddresses bool) Machine {
	m := Machine{Phase: phase, lastStep: now, since: now, quorumAt: now, confirmedAt: now, standby: standby{since: now}}
	if hasAddresses {
		m.address.freeAt = now
	}
	return m
}

// HasAddress reports whether the addresses are on this node.
func (m *Machine) HasAddress(now time.Duration) bool { return m.address.isValid(now) }

// Step decides what is due. It has to be called several times a second unless Decision.Idle allows otherwise, and after
// each Done.
func (m *Machine) Step(f *Facts) (d Decision) {
	lastStep := m.lastStep
	m.observe(f)
	m.observeFailures(f)
	if m.Phase == Standby {
		m.stepStandby(f, &d)
	}
	if m.Phase > Standby && m.Phase < Halting {
		m.stepRun(f, &d)
	}
	if m.Phase >= Halting {
		m.stepStop(f, &d)
	}
	if f.HasAddresses && m.Phase > Standby && m.Phase <= Halting && m.Stuck == "" && m.address.freeAt != 0 {
		m.address.renew(f, &d)
	} else {
		m.address.drop(&d)
	}
	m.idle = m.idleTime(f, lastStep)
	d.Idle = m.idle
	return d
}

// observe updates the timestamps on which the rules depend.
func (m *Machine) observe(f *Facts) {
	r := f.Resource
	hasStoodStill := f.Now-m.endIdle(f) > AddressWait
	// After a long gap between two steps, another node may have been Primary for long enough to take the addresses.
	if f.Now-m.lastStep > AddressWait || r != nil && (!r.IsPrimary || r.IsReplaced) {
		m.address.freeAt = 0
	}
	if r != nil && r.IsPrimary && !r.IsReplaced && m.address.freeAt == 0 {
		m.address.freeAt = f.Now + AddressWait
	}
	if r != nil && r.IsPrimary {
		m.isEvicted = false
	}
	if r == nil {
		m.upSince = 0
	} else if m.upSince == 0 {
		m.upSince = f.Now
	}
	if r == nil || r.HasQuorum || m.Phase == Standby {
		m.quorumAt = f.Now
	}
	if r != nil {
		m.confirmedAt = max(m.confirmedAt, r.ConfirmedAt)
	}
	if m.Phase == Standby || hasStoodStill { // No lease was requested, so confirmTimeout starts again.
		m.confirmedAt = f.Now
	}
	m.lastStep = f.Now
}

// stepRun starts the service and keeps it running.
func (m *Machine) stepRun(f *Facts, d *Decision) {
	if f.Intent == Freeze {
		return
	}
	if why := m.reasonToLeave(f); why != "" {
		m.Why, m.failureState.retryAt = why, 0
		m.enter(Halting, f)
		return
	}
	if m.AwaitsRetry() {
		m.retry(f)
		return
	}
	if m.Phase == Addressing && (!f.HasAddresses || m.address.isValid(f.Now)) {
		m.enter(Launching, f)
	}
	switch {
	case m.Phase == Running && f.Condition.Failure != "" && f.Resource != nil:
		m.Fail(f.Now, f.Condition.Failure)
		m.failureState.failed = f.Condition
	case m.Phase == Running && f.Now-m.failureState.healthySince >= stableHere:
		m.ForgetFailures()
	case m.Phase == Launching && f.DefersUnits:
	case m.job == NoJob && f.Resource != nil:
		m.begin(jobOf[m.Phase], d)
	}
}

func (m *Machine) reasonToLeave(f *Facts) string {
	switch r := f.Resource; {
	case f.Intent == Leave:
		return "the service is to stop on this node"
	case r != nil && !r.IsPrimary:
		return "this node is not Primary any more"
	case r != nil && r.IsReplaced:
		return "another node has been promoted"
	case r != nil && r.HasRival:
		return "another node is Primary too"
	case f.Now-m.quorumAt >= quorumGrace:
		return "this node has lost quorum"
	case f.Now-m.confirmedAt >= confirmTimeout:
		return fmt.Sprintf("no majority has confirmed this Primary for %v", confirmTimeout)
	}
	return ""
}

// stepStop stops the service and demotes the node. The machine returns to Standby only when all of that is done, so a
// node with a stale mount never starts the service again.
func (m *Machine) stepStop(f *Facts, d *Decision) {
	r, took := f.Resource, f.Now-m.since
	if took >= f.StopTimeout {
		m.Stuck = m.Phase.String() + " has not ended"
		if m.jobError != "" {
			m.Stuck = m.jobError
		}
	}
	d.Reboot = f.RebootIfStuck && took >= f.StopTimeout+rebootPause
	if m.Stuck != "" || !m.FailsEverywhere() || m.reasonToLeave(f) != "" {
		m.failureState.isRestart = false
	}
	isBlocked := f.HasMounts && m.blockedAt != 0 && f.Now-m.blockedAt >= busyVolumeGrace
	cannotEndInOrder := m.Stuck != "" || isBlocked || r != nil && r.IsReplaced || f.Now-m.quorumAt >= quorumGrace
	// No program may outlast the role, because the next node starts its own. A hung program would otherwise use up the
	// whole stop timeout.
	mustEnd := cannotEndInOrder || r != nil && !r.IsPrimary || m.failureState.failed.NeedsRestart && took >= hungStopGrace
	if m.job == StopUnits && mustEnd && f.Now >= m.killAt {
		d.Kill, m.killAt = true, f.Now+killPause
	}
	mayBePrimary := r == nil || r.IsPrimary // A daemon that cannot finish its take-over shows nothing, and holds all I/O.
	if cannotEndInOrder && mayBePrimary && f.Now >= m.forceAt {
		d.Force, d.Evict, m.forceAt = true, true, f.Now+stopRetryPause
	}
	if !mayBePrimary && m.job != Demote && !m.isEvicted { // The daemon or an administrator has demoted this node.
		d.Evict, m.isEvicted = true, true
	}
	switch {
	case m.job == Mount || m.job == StartUnits:
		d.Cancel = true
	case m.job == NoJob && f.Now >= m.retryAt:
		m.begin(jobOf[m.Phase], d)
	}
}

func (m *Machine) begin(job Job, d *Decision) { m.job, d.Begin = job, job }

func (m *Machine) enter(p Phase, f *Facts) { m.Phase, m.since = p, f.Now }

// Done takes the result of the job that was under way.
func (m *Machine) Done(now time.Duration, err error) {
	job := m.job
	m.job = NoJob
	switch {
	case job == NoJob:
		panic("promoter: a job has ended that was not begun")
	case job == Promote && err != nil:
		m.standby.retryAt = now + retryPause
	case job == Promote:
		m.Phase, m.standby = Mounting, standby{}
	case job != jobOf[m.Phase]: // The start was abandoned meanwhile.
	case err != nil && m.Phase < Halting:
		m.Fail(now, err.Error())
	case err != nil:
		m.jobError, m.retryAt = err.Error(), now+stopRetryPause
		if job == Demote && m.blockedAt == 0 {
			m.blockedAt = now
		}
	case m.Phase == Unmounting && m.failureState.isRestart:
		m.Phase, m.since, m.jobError, m.failureState.isRestart = Mounting, now, "", false
	case m.Phase == Demoting:
		m.Phase, m.Stuck, m.jobError, m.blockedAt = Standby, "", "", 0
		m.standby = standby{since: now, retryAt: now + afterStopPause}
	case m.Phase == Launching:
		m.Phase, m.since = Running, now
	default:
		m.Phase, m.jobError, m.failureState.failed = m.Phase+1, "", Condition{}
	}
}
