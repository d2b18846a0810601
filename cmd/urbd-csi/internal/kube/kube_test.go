package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// leaseServer is an API server that has one Lease.
type leaseServer struct {
	mu      sync.Mutex
	lease   *coordination.Lease
	version int
}

// A candidate is a controller with its own way to that server.
type candidate struct {
	server       *leaseServer
	isCut, leads atomic.Bool
	silent       atomic.Int32 // So many of five agents do not answer.
	stop         context.CancelFunc
}

func (c *candidate) RoundTrip(q *http.Request) (*http.Response, error) {
	if c.isCut.Load() {
		return nil, errors.New("cut off")
	}
	s, w := c.server, httptest.NewRecorder()
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	next := &coordination.Lease{}
	switch {
	case q.Method == http.MethodGet && s.lease == nil:
		w.WriteHeader(http.StatusNotFound)
	case q.Method == http.MethodGet:
		_ = json.NewEncoder(w).Encode(s.lease)
	case json.NewDecoder(q.Body).Decode(next) != nil || s.lease != nil && s.lease.ResourceVersion != next.ResourceVersion:
		w.WriteHeader(http.StatusConflict)
	default:
		s.version++
		s.lease, next.ResourceVersion = next, fmt.Sprint(s.version)
	}
	return w.Result(), nil
}

func TestOneControllerLeadsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &leaseServer{}
		start := func(name string) *candidate {
			ctx, stop := context.WithCancel(t.Context())
			c := &candidate{server: server, stop: stop}
			cluster, err := newCluster(&rest.Config{Host: "api.invalid", Transport: c}, "urbd")
			if err != nil {
				t.Fatal(err)
			}
			go cluster.Compete(ctx, name, func() int { return 5 - int(c.silent.Load()) }, func(term context.Context) {
				c.leads.Store(true)
				context.AfterFunc(term, func() { c.leads.Store(false) })
			})
			synctest.Wait()
			return c
		}
		a, b := start("a"), start("b")
		expectAfter := func(d time.Duration, leader *candidate) {
			t.Helper()
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				synctest.Wait()
				if a.leads.Load() && b.leads.Load() {
					t.Fatal("both lead")
				}
			}
			if !leader.leads.Load() {
				t.Fatalf("after %v the one that should lead does not", d)
			}
		}
		expectAfter(time.Minute, a)
		a.isCut.Store(true)
		expectAfter(leaseDuration+3*leasePeriod, b)
		a.isCut.Store(false)
		expectAfter(time.Minute, b)

		// A node dies, and the leader notices that first. Then the leader is cut off from all other nodes.
		b.silent.Store(1)
		expectAfter(leasePeriod, b)
		a.silent.Store(1)
		expectAfter(time.Minute, b)
		b.silent.Store(4)
		time.Sleep(reachGracePeriod + 3*leasePeriod) // Both may lead for one period.
		synctest.Wait()
		if b.leads.Load() {
			t.Fatal("the one that hears a single agent still leads")
		}
		expectAfter(time.Minute, a)
		b.silent.Store(0)
		time.Sleep(reachGracePeriod + 3*leasePeriod)
		expectAfter(time.Minute, b)

		b.stop()
		expectAfter(2*leasePeriod, a)
	})
}

func TestADamagedSecretKeepsItsNumberAndSaysNothingElse(t *testing.T) {
	good := volume.Volume{ID: volume.IDFor("data"), Number: 7, Generation: 3, Phase: volume.Deleting, Size: volume.Grain}
	text, _ := json.Marshal(good)
	secret := func(name, id string, text []byte) *volume.Volume {
		return volumeOf(&core.Secret{Name: name, Labels: map[string]string{secretLabel: id}, Data: map[string][]byte{secretKey: text}})
	}
	if v := secret("volume-7", good.ID, text); v.Phase != volume.Deleting || secret("volume-07", good.ID, text) != nil || secret("7", good.ID, text) != nil {
		t.Errorf("the name of a Secret is misread: %+v", v)
	}
	for _, v := range []*volume.Volume{secret("volume-8", good.ID, text), secret("volume-8", volume.IDFor("other"), text), secret("volume-8", good.ID, text[1:]), secret("volume-8", "..", nil)} {
		if v.Number != 8 || v.Phase != "" || v.Generation != 0 || v.ID == ".." {
			t.Errorf("a damaged Secret is read as %+v", v)
		}
	}
}

func TestWhichPodsMayMove(t *testing.T) {
	c := &Cluster{pods: cache.NewIndexer(cache.MetaNamespaceKeyFunc, podIndexers)}
	for name, change := range map[string]func(*core.Pod){
		"owned":     func(*core.Pod) {},
		"bare":      func(p *core.Pod) { p.OwnerReferences = nil },
		"opted-out": func(p *core.Pod) { p.Annotations = map[string]string{failOverAnnotation: "false"} },
		"scratch": func(p *core.Pod) {
			p.Spec.Volumes[0] = core.Volume{Name: "tmp", Ephemeral: &core.EphemeralVolumeSource{}}
		},
		"ended":     func(p *core.Pod) { p.Status.Phase = core.PodSucceeded },
		"elsewhere": func(p *core.Pod) { p.Namespace = "other" },
	} {
		p := &core.Pod{Namespace: "shop", Name: name, OwnerReferences: []meta.OwnerReference{{Controller: new(true)}},
			Spec: core.PodSpec{Volumes: []core.Volume{{}, {PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}}
		change(p)
		if cached, err := slim(p); err != nil || c.pods.Add(cached) != nil {
			t.Fatal("the pod is not cached")
		}
	}
	got := map[string]bool{}
	for _, p := range c.Pods("shop/data") {
		got[p.Name] = p.MayMove
	}
	if want := "map[bare:false opted-out:false owned:true scratch:true]"; fmt.Sprint(got) != want {
		t.Errorf("%v, want %s", got, want)
	}
	if pods := c.Pods("shop/scratch-tmp"); len(pods) != 1 || pods[0].MayMove {
		t.Errorf("an ephemeral volume has the pods %+v, want one that stays", pods)
	}
}

func TestWhichNodesCanRunAPod(t *testing.T) {
	controlPlane := core.Taint{Key: "node-role.kubernetes.io/control-plane", Effect: core.TaintEffectNoSchedule}
	for name, c := range map[string]struct {
		change func(*core.PodSpec, *core.Node)
		want   bool
	}{
		"any node": {func(*core.PodSpec, *core.Node) {}, true},
		"a taint":  {func(_ *core.PodSpec, n *core.Node) { n.Spec.Taints = []core.Taint{controlPlane} }, false},
		"a soft one": {func(_ *core.PodSpec, n *core.Node) {
			n.Spec.Taints = []core.Taint{{Key: "a", Effect: core.TaintEffectPreferNoSchedule}}
		}, true},
		"a cordon":    {func(_ *core.PodSpec, n *core.Node) { n.Spec.Unschedulable = true }, false},
		"not ready":   {func(_ *core.PodSpec, n *core.Node) { n.Status.Conditions[0].Status = core.ConditionUnknown }, false},
		"a selector":  {func(p *core.PodSpec, _ *core.Node) { p.NodeSelector = map[string]string{"disk": "slow"} }, false},
		"that is met": {func(p *core.PodSpec, _ *core.Node) { p.NodeSelector = map[string]string{"disk": "fast"} }, true},
		"a toleration": {func(p *core.PodSpec, n *core.Node) {
			n.Spec.Taints, p.Tolerations = []core.Taint{controlPlane}, []core.Toleration{{Key: controlPlane.Key, Operator: core.TolerationOpExists}}
		}, true},
		"an affinity": {func(p *core.PodSpec, _ *core.Node) {
			term := core.NodeSelectorTerm{MatchExpressions: []core.NodeSelectorRequirement{{Key: "gpu", Operator: core.NodeSelectorOpExists}}}
			p.Affinity = &core.Affinity{NodeAffinity: &core.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &core.NodeSelector{NodeSelectorTerms: []core.NodeSelectorTerm{term}}}}
		}, false},
	} {
		n := &core.Node{Name: "a", Labels: map[string]string{"disk": "fast"}, Status: core.NodeStatus{Conditions: []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}}}
		p := &core.Pod{Namespace: "shop", Spec: core.PodSpec{Volumes: []core.Volume{{PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}}
		c.change(&p.Spec, n)
		cluster := &Cluster{pods: cache.NewIndexer(cache.MetaNamespaceKeyFunc, podIndexers), nodes: cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)}
		_, _ = slim(p) // It works in place, and never fails.
		_, _ = slim(n)
		if err := errors.Join(cluster.pods.Add(p), cluster.nodes.Add(n)); err != nil || cluster.Pods("shop/data")[0].CanRun("a") != c.want {
			t.Errorf("%s: the answer is not %v (%v)", name, c.want, err)
		}
	}
}

func TestOnlyAGuardThatRunsCounts(t *testing.T) {
	for name, change := range map[string]func(*core.Pod){
		"runs":              func(*core.Pod) {},
		"pending":           func(p *core.Pod) { p.Status.Phase = core.PodPending },
		"evicted":           func(p *core.Pod) { p.DeletionTimestamp = new(meta.Now()) },
		"no guard":          func(p *core.Pod) { p.Labels = nil },
		"another node":      func(p *core.Pod) { p.Spec.NodeName = "b" },
		"another namespace": func(p *core.Pod) { p.Namespace = "shop" },
	} {
		c := &Cluster{namespace: "urbd", pods: cache.NewIndexer(cache.MetaNamespaceKeyFunc, podIndexers), nodes: cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)}
		p := &core.Pod{Namespace: "urbd", Labels: map[string]string{guardClassLabel: "spare"}, Spec: core.PodSpec{NodeName: "a"}, Status: core.PodStatus{Phase: core.PodRunning}}
		change(p)
		_, _ = slim(p) // It works in place, and never fails.
		if err := errors.Join(c.pods.Add(p), c.nodes.Add(&core.Node{Name: "a"})); err != nil || c.Nodes()[0].LacksGuard == (name == "runs") {
			t.Errorf("%s: the node is %+v (%v)", name, c.Nodes(), err)
		}
	}
}
