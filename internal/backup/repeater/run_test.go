package repeater

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/ondisk/removed"
	"github.com/urbd/urbd/internal/view"
)

// stage has the units of a Primary alpha, a Secondary beta and a diskless gamma, and their folder, in a bubble of synctest.
type stage struct {
	t                  *testing.T
	schedule           farcopy.Schedule
	alpha, beta, gamma *actor

	mu              sync.Mutex
	listing         model.Listing
	listErr         error
	taken           map[int64]time.Time // The true instant of each backup.
	maintenanceRuns int
}

type actor struct {
	name            string
	id              uint32
	clockError      time.Duration
	generation      uint64
	earlier         uint64 // The generation before.
	sendErr         error
	hangs, lacksKey bool
	status          farcopy.Status
}

func onStage(t *testing.T, period time.Duration, play func(*stage)) {
	synctest.Test(t, func(t *testing.T) {
		s := &stage{t: t, schedule: farcopy.Schedule{Folder: "far:/b", Seconds: int64(period / time.Second), FolderID: "F"},
			listing: model.Listing{ID: "F"}, taken: map[int64]time.Time{},
			alpha: &actor{name: "alpha", generation: 100}, beta: &actor{name: "beta", id: 1, generation: 100}, gamma: &actor{name: "gamma", id: 2, generation: 100}}
		play(s)
	})
}

func (s *stage) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func (s *stage) start() {
	var units sync.WaitGroup
	s.t.Cleanup(units.Wait)
	for _, a := range []*actor{s.alpha, s.gamma, s.beta} {
		r := newRunner(s.surroundingsOf(a), "db", a.name, &farcopy.Backup{Schedule: s.schedule, Status: a.status}, zerolog.Nop())
		units.Go(func() { r.run(s.t.Context()) })
		time.Sleep(7 * time.Millisecond) // No two units act at one instant, whose order would be left to chance.
	}
}

func (s *stage) surroundingsOf(a *actor) environment {
	atStart := a.clockError
	return environment{
		now: func() (m moment) {
			s.change(func() { m = moment{time.Now().Add(atStart), a.clockError - atStart} })
			return m
		},
		resource: func() (r *control.Resource) { s.change(func() { r = s.resourceOn(a) }); return r },
		list: func(context.Context) (l model.Listing, err error) {
			s.change(func() {
				l, err = s.listing, s.listErr
				if a.lacksKey {
					err = errors.New("no key")
				}
				l.Backups = slices.Clone(l.Backups)
			})
			return l, err
		},
		askPeers: func(context.Context, *control.Resource) (p peerReport, _ error) {
			s.change(func() { p = peerReport{s.alpha.status, time.Now().Add(s.alpha.clockError), "alpha"} })
			return p, nil
		},
		send: func(ctx context.Context, _ string, _ *model.Retention, _ func(backup.Step, int64, int64)) (backup.Result, error) {
			return s.send(ctx, a)
		},
		removed:     func() []removed.Node { return nil },
		maintain:    func(context.Context) error { s.change(func() { s.maintenanceRuns++ }); return nil },
		writeStatus: func(status farcopy.Status) error { s.change(func() { a.status = status }); return nil },
	}
}

func (s *stage) resourceOn(a *actor) *control.Resource {
	diskOf := map[*actor]genl.Disk{s.alpha: genl.UpToDate, s.beta: genl.UpToDate, s.gamma: genl.Diskless}
	roleOf := map[*actor]genl.Role{s.alpha: genl.RolePrimary, s.beta: genl.RoleSecondary, s.gamma: genl.RoleSecondary}
	d := control.Device{Info: genl.DeviceInfo{DiskState: diskOf[a], HasQuorum: true, IntentionalDiskless: a == s.gamma}}
	d.Stats.CurrentUUID, d.Stats.ExposedDataUUID, d.Stats.HistoryUUIDs[0] = a.generation, a.generation, a.earlier
	r := &control.Resource{Name: "db", Devices: []control.Device{d}}
	r.Opts.NodeID, r.Info.Role = a.id, roleOf[a]
	for _, peer := range []*actor{s.alpha, s.beta, s.gamma} {
		if peer != a && peer.generation == a.generation {
			c := control.Connection{PeerNodeID: peer.id, PeerDevices: []control.PeerDevice{{Info: genl.PeerDeviceInfo{DiskState: diskOf[peer]}}}}
			c.Net.Name, c.Info.State, c.Info.Role = peer.name, genl.Connected, roleOf[peer]
			r.Connections = append(r.Connections, c)
		}
	}
	return r
}

// add stores a backup that was taken some time ago.
func (s *stage) add(a *actor, ago time.Duration) {
	state := model.Backup{Number: int64(len(s.taken) + 1), VerifiedAt: time.Now(), Resource: "db", Node: a.name,
		Time: time.Now().Add(a.clockError - ago), Volumes: []model.Volume{{Generations: view.GenerationsOf(a.generation, []uint64{a.earlier})}}}
	s.taken[state.Number] = time.Now().Add(-ago)
	s.listing.Backups = append(s.listing.Backups[max(len(s.listing.Backups)-3, 0):], state)
}

func (s *stage) send(ctx context.Context, a *actor) (r backup.Result, err error) {
	const takes = 700 * time.Millisecond
	var hangs bool
	s.change(func() {
		hangs, err = a.hangs, a.sendErr
		if s.listing.IsBusy {
			err = backup.ErrBusy
		}
		if backups := s.listing.Backups; len(backups) > 0 {
			if stored := backups[len(backups)-1].Volumes[0].Generations; !slices.Contains([]uint64{a.generation, a.earlier}, stored.Current) {
				err = backup.ErrForeign
			}
		}
		s.listing.IsBusy = s.listing.IsBusy || err == nil
	})
	if err != nil {
		return r, err
	}
	defer s.change(func() { s.listing.IsBusy = false })
	if hangs {
		<-ctx.Done()
		return r, context.Cause(ctx)
	}
	time.Sleep(takes)
	s.change(func() { s.add(a, takes) })
	return backup.Result{IsNew: true}, nil
}

// ageOn returns the age that health would tell on a node.
func (s *stage) ageOn(a *actor) time.Duration {
	return time.Now().Add(a.clockError).Sub(a.status.Newest)
}

// expectGood lets time pass. All nodes then have a backup of a sender that is as young as they say, and no older than a limit.
func (s *stage) expectGood(after time.Duration, sender *actor, oldest time.Duration) {
	s.t.Helper()
	time.Sleep(after)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range []*actor{s.alpha, s.beta, s.gamma} {
		age, truth := s.ageOn(a), time.Since(s.taken[a.status.Number])
		if a.status.Error != "" || a.status.Sender != sender.name || age < truth || age > oldest {
			s.t.Fatalf("%s says that a state of %v is %v old: %+v", a.name, truth, age, a.status)
		}
	}
}

// expectFault lets time pass. The nodes then have an error, and a backup only if hasBackup says so.
func (s *stage) expectFault(after time.Duration, words string, hasBackup bool, nodes ...*actor) {
	s.t.Helper()
	time.Sleep(after)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range nodes {
		if !strings.Contains(a.status.Error, words) || a.status.Newest.IsZero() == hasBackup {
			s.t.Fatalf("%s lacks the error %q: %+v", a.name, words, a.status)
		}
	}
}

const day = 24 * time.Hour

func TestWrongClockNeitherStopsNorRejuvenates(t *testing.T) {
	for _, wrong := range []time.Duration{20 * time.Hour, -20 * time.Hour, 40 * time.Minute, -4000 * day} {
		for _, who := range []string{"the sender", "another node"} {
			t.Run(fmt.Sprint(who, wrong), func(t *testing.T) {
				onStage(t, time.Hour, func(s *stage) {
					a := map[string]*actor{"the sender": s.beta, "another node": s.alpha}[who]
					a.clockError = wrong
					s.start()
					for _, clockError := range []time.Duration{wrong, wrong, 0, 0, -wrong, 0} {
						s.change(func() { a.clockError = clockError })
						s.expectGood(47*time.Minute, s.beta, time.Hour+2*maxPollPeriod)
					}
					s.change(func() {
						if len(s.taken) != 5 {
							s.t.Errorf("%d states were taken in less than five hours", len(s.taken))
						}
					})
				})
			})
		}
	}
}

func TestBackupFromTheFutureIsReplacedAfterABoot(t *testing.T) {
	onStage(t, day, func(s *stage) {
		s.add(&actor{name: "beta", generation: 100, clockError: 20 * time.Hour}, time.Hour)
		s.beta.hangs = true
		s.start()
		s.expectFault(time.Minute, "dated in the future", false, s.alpha, s.gamma)
		s.expectGood(5*time.Minute, s.alpha, 5*time.Minute)
	})
}

func TestBackupsOfOtherDataDoNotCount(t *testing.T) {
	for _, sender := range []string{"annex", "beta"} { // A new start may have the old names.
		onStage(t, time.Minute, func(s *stage) {
			s.add(&actor{name: sender, generation: 666}, 0)
			s.gamma.lacksKey = sender == "beta"
			s.start()
			s.expectFault(time.Minute, backup.ErrForeign.Error(), false, s.alpha, s.beta, s.gamma)
		})
	}
}

func TestBackupCountsAfterManyGenerations(t *testing.T) {
	onStage(t, day, func(s *stage) {
		s.start()
		for range 5 {
			s.expectGood(2*time.Minute, s.beta, time.Hour)
			s.change(func() {
				for _, a := range []*actor{s.alpha, s.beta, s.gamma} {
					a.earlier, a.generation = a.generation, a.generation+2
				}
			})
		}
	})
}

// A sender may go on with old data when it is cut off.
func TestOldDataUnderNewDatesAreOld(t *testing.T) {
	onStage(t, 10*time.Second, func(s *stage) {
		s.start()
		s.expectGood(time.Minute, s.beta, 20*time.Second)
		s.change(func() { s.alpha.earlier, s.alpha.generation = 100, 102 })
		time.Sleep(time.Minute)
		s.change(func() {
			if s.alpha.status.Sender != "alpha" {
				s.t.Errorf("alpha has not taken over: %+v", s.alpha.status)
			}
		})
	})
}

func TestFolderThatIsNotWhatItWas(t *testing.T) {
	for words, c := range map[string]struct {
		spoil     func(*stage)
		hasBackup bool
	}{
		"has vanished":       {func(s *stage) { s.listErr = errVanished }, false},
		"is mounted. If":     {func(s *stage) { s.listing = model.Listing{ID: "new"} }, false},
		"is not the one":     {func(s *stage) { s.listing.ID = "new" }, true},
		"have been changed":  {func(s *stage) { s.listing.IsModified, s.listing.IsBusy = true, true }, false},
		"no route":           {func(s *stage) { s.listErr = errors.New("no route") }, true},
		"cannot be restored": {func(s *stage) { s.listing.Backups[0].Damage, s.listing.IsBusy = "corrupt", true }, false},
	} {
		onStage(t, day, func(s *stage) {
			s.start()
			s.expectGood(50*time.Second, s.beta, time.Minute)
			var before model.Listing
			s.change(func() {
				before, before.Backups = s.listing, nil
				before.Backups = slices.Clone(s.listing.Backups)
				c.spoil(s)
			})
			s.expectFault(2*maxPollPeriod+time.Second, words, c.hasBackup, s.alpha, s.beta, s.gamma)
			s.change(func() { s.listing, s.listErr = before, nil })
			s.expectGood(2*maxPollPeriod+time.Second, s.beta, 5*time.Minute)
			s.change(func() {
				if len(s.taken) != 1 {
					s.t.Errorf("%s: a state was sent meanwhile", words)
				}
			})
		})
	}
}

func TestBackupsAreReadBackAndHealedBetweenRareBackups(t *testing.T) {
	onStage(t, 7*day, func(s *stage) {
		s.start()
		s.expectGood(150*time.Minute, s.beta, 3*time.Hour)
		s.change(func() {
			s.listing.Backups[0].Damage = "corrupt"
			if s.maintenanceRuns != 2 {
				s.t.Errorf("%d read-backs in two and a half hours", s.maintenanceRuns)
			}
		})
		s.expectGood(2*time.Minute, s.beta, 3*time.Minute)
	})
}

func TestSenderIsReplaced(t *testing.T) {
	for name, spoil := range map[string]func(*actor){
		"hangs":      func(a *actor) { a.hangs = true },
		"is not fit": func(a *actor) { a.sendErr = backup.ErrNotFit },
		"fails":      func(a *actor) { a.sendErr = errors.New("no room for scratch") },
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, 30*time.Second, func(s *stage) {
				s.start()
				s.expectGood(50*time.Second, s.beta, time.Minute)
				s.change(func() { spoil(s.beta) })
				s.expectGood(5*time.Minute, s.alpha, time.Minute)
			})
		})
	}
}

func TestDisklessNodeWithoutAKeyMissesTheBackup(t *testing.T) {
	onStage(t, time.Minute, func(s *stage) {
		s.gamma.lacksKey, s.gamma.clockError = true, -day
		s.start()
		s.expectGood(5*time.Minute, s.beta, 2*time.Minute)
		s.change(func() { s.alpha.sendErr, s.beta.sendErr = errors.New("full"), errors.New("full") })
		s.expectFault(time.Hour, "alpha says: full", true, s.gamma)
		s.change(func() {
			if age := s.ageOn(s.gamma); age < time.Hour {
				s.t.Errorf("the state seems %v old", age)
			}
		})
	})
}

func TestChangedScheduleOwesABackup(t *testing.T) {
	onStage(t, day, func(s *stage) {
		s.add(s.beta, time.Hour)
		s.alpha.status.Owed, s.beta.status.Owed = 2, 2
		s.start()
		s.expectGood(50*time.Second, s.beta, time.Minute)
	})
}
