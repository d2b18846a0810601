package rules

import (
	"time"

	"github.com/urbd/urbd/internal/pause"
)

// This file decides when a Primary adds, renews, announces and drops the service's floating IP addresses. Their
// lifetime in the kernel is derived from the Primary's last lease, which is a majority's confirmation that no other
// node will be promoted within leaseTime.

// The package comment explains these times.
const (
	leaseTime   = 900 * time.Millisecond
	addressTTL  = 2400 * time.Millisecond
	kernelDelay = time.Second // Linux looks for expired addresses at most once a second.

	// AddressWait is how long a new Primary waits before it takes the addresses.
	AddressWait = addressTTL + kernelDelay - leaseTime
)

// The interval between two announcements doubles from firstAnnouncePause to lastAnnouncePause. Later announcements
// correct the caches of neighbours that have missed the first ones, or have heard from a former Primary that woke up
// from a suspend.
const (
	firstAnnouncePause = 250 * time.Millisecond
	lastAnnouncePause  = 8 * time.Second
)

// address is what a Primary knows of the service's addresses. It lasts as long as the role.
type address struct {
	freeAt  time.Duration // From then on no other node has the addresses. 0 if this node is not known to be Primary.
	isSet   bool          // The kernel may have the addresses.
	expires time.Duration

	announceAt     time.Duration
	announcePauses pause.Backoff
}

func (a *address) isValid(now time.Duration) bool { return a.isSet && now < a.expires }

// renew extends the lifetime of the addresses as far as the last confirmation by a majority allows.
func (a *address) renew(f *Facts, d *Decision) {
	if r := f.Resource; r != nil && r.ConfirmedAt != 0 && f.Now >= a.freeAt {
		lifetime := (r.ConfirmedAt + addressTTL - f.Now).Truncate(time.Second)
		if lifetime > 0 && f.Now+lifetime > a.expires {
			if !a.isValid(f.Now) {
				a.announceAt = f.Now
				a.announcePauses = pause.Backoff{First: firstAnnouncePause, Max: lastAnnouncePause}
			}
			a.isSet, a.expires, d.Lifetime = true, f.Now+lifetime, lifetime
		}
	}
	if d.Lifetime != 0 && f.Now >= a.announceAt {
		d.Announce = true
		a.announceAt = f.Now + a.announcePauses.Next()
	}
	if !a.isValid(f.Now) {
		a.drop(d)
	}
}

func (a *address) drop(d *Decision) {
	d.DropAddress = a.isSet
	a.isSet, a.expires = false, 0
}
