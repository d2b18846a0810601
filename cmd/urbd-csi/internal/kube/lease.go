package kube

import (
	"context"
	"strconv"
	"time"

	coordination "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/urbd/urbd/internal/pause"
)

// This file elects the leader of the two controllers by a Lease. Unlike in client-go's election, a controller also
// takes the Lease from a live holder that reaches fewer agents than it does.

const (
	leaseName = "urbd-csi"
	// Another controller takes a Lease that has not changed for leaseDuration. Its holder gives up after leaseDeadline.
	leaseDuration = 15 * time.Second
	leaseDeadline = 10 * time.Second
	leasePeriod   = 2 * time.Second
	// reachAnnotation says how many agents the holder reaches. A controller that has reached more for reachGracePeriod
	// takes the Lease.
	reachAnnotation  = "urbd.github.io/agents"
	reachGracePeriod = 5 * time.Second
)

// Compete calls lead for each term in which this process holds the Lease, until ctx ends. lead must not wait. reach counts the
// agents that answer, because a node may be cut off from the other nodes and still reach the API server.
//
// Two leaders would only be in each other's way: a Secret is replaced by its version, and a node refuses an old record.
func (c *Cluster) Compete(ctx context.Context, self string, reach func() int, lead func(term context.Context)) {
	l := &lease{Cluster: c, self: self, reach: reach}
	for ; ctx.Err() == nil; _ = pause.For(ctx, leasePeriod) {
		if asked := time.Now(); l.write(ctx, self) {
			l.hold(ctx, asked, lead)
		}
	}
}

type lease struct {
	*Cluster
	self       string
	reach      func() int
	version    string    // The resource version of the Lease when it was last read.
	seen       time.Time // When that version was first read, by our own clock.
	matched    time.Time // The last time at which the holder reached at least as many agents as we did.
	isAnothers bool      // The last write found that another controller rightly holds the Lease.
}

// hold calls lead, and renews the Lease until it is lost or ctx ends. since is when the successful write began.
func (l *lease) hold(ctx context.Context, since time.Time, lead func(context.Context)) {
	term, end := context.WithCancel(ctx)
	defer end()
	deadline := time.AfterFunc(time.Until(since.Add(leaseDeadline)), end)
	defer deadline.Stop()
	for lead(term); pause.For(term, leasePeriod) == nil; {
		if asked := time.Now(); l.write(term, l.self) {
			deadline.Reset(time.Until(asked.Add(leaseDeadline)))
		} else if l.isAnothers {
			return
		}
	}
	if ctx.Err() != nil {
		l.write(context.WithoutCancel(ctx), "") // The next leader need not wait.
	}
}

// write sets the holder of the Lease, unless another controller holds it, and reports whether it has succeeded.
func (l *lease) write(ctx context.Context, holder string) bool {
	ctx, cancel := context.WithTimeout(ctx, leaseDeadline/2)
	defer cancel()
	now := &coordination.Lease{}
	q := l.leases.Put().Name(leaseName)
	if err := l.leases.Get().Namespace(l.namespace).Resource("leases").Name(leaseName).Do(ctx).Into(now); apierrors.IsNotFound(err) {
		now, q = &coordination.Lease{Name: leaseName}, l.leases.Post()
	} else if err != nil {
		return false
	}
	if now.ResourceVersion != l.version {
		l.version, l.seen = now.ResourceVersion, time.Now()
	}
	has, reach := now.Spec.HolderIdentity, l.reach()
	theirs, _ := strconv.Atoi(now.Annotations[reachAnnotation]) // Without a number it is 0.
	isHeld := has != nil && *has != "" && *has != l.self
	if !isHeld || theirs >= reach || l.matched.IsZero() {
		l.matched = time.Now()
	}
	l.isAnothers = isHeld && time.Since(l.seen) < leaseDuration && time.Since(l.matched) < reachGracePeriod
	if l.isAnothers {
		return false
	}
	meta.SetMetaDataAnnotation(&now.ObjectMeta, reachAnnotation, strconv.Itoa(reach))
	now.Spec = coordination.LeaseSpec{HolderIdentity: &holder, LeaseDurationSeconds: new(int32(leaseDuration / time.Second)), RenewTime: new(meta.NowMicro())}
	return q.Namespace(l.namespace).Resource("leases").Body(now).Do(ctx).Error() == nil
}
