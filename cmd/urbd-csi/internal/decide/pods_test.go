package decide

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

func among(nodes string) func(string) bool {
	return func(node string) bool { return strings.Contains(nodes, node) }
}

func (s *scene) idle() {
	if c := s.copy("a"); c != nil {
		c.IsPrimary = false
	}
}

// stuck leaves the volume with one pod, which finds no node and may run on some.
func (s *scene) stuck(nodes string, others ...*volume.Volume) {
	s.idle()
	s.wishes.Pods = []Pod{{IsStuck: true, MayMove: true, CanRun: among(nodes), Volumes: append(others, s.v)}}
}

func (s *scene) runsOn(node, nodes string) {
	s.idle()
	s.copy(node).IsPrimary = true
	s.wishes.Pods = []Pod{{Node: node, MayMove: true, CanRun: among(nodes), Volumes: []*volume.Volume{s.v}}}
}

// another adds a second volume.
func (s *scene) another(layout string) *volume.Volume {
	other := &scene{v: newVolume("other"), w: s.w}
	other.v.Number = 1
	other.settle(layout)
	return other.v
}

func (s *scene) pairBeside(node string) {
	s.pair()
	s.wishes.WitnessAddresses = []netip.Addr{s.w[node].Address}
}

func (s *scene) finds(node string, kind health.Kind, level health.Level) {
	s.w[node].Findings = &volume.Findings{Volumes: map[string][]volume.Finding{s.v.ID: {{Kind: kind, Level: level, Reason: "It is " + string(kind) + "."}}}}
}

func (s *scene) wipe(nodes ...string) {
	for _, node := range nodes {
		s.cut(node)
		delete(s.w[node].Report.Copies, s.v.ID)
	}
	for _, m := range s.v.Members {
		if c := s.copy(m.Node); c != nil && len(nodes) > 1 {
			c.HasQuorum = false
		}
	}
}

func TestLabelsAndCondition(t *testing.T) {
	const ok, warning, critical = health.OK, health.Warning, health.Critical
	for name, c := range map[string]struct {
		change func(*scene)
		labels string
		level  health.Level
		words  string
	}{
		"no pod":                         {(*scene).idle, "ab", ok, ""},
		"a rolling update":               {func(s *scene) { s.runsOn("a", "ab"); s.wishes.Pods = append(s.wishes.Pods, Pod{}) }, "a", ok, ""},
		"a pod that has yet to mount":    {func(s *scene) { s.idle(); s.wishes.Pods = []Pod{{Node: "b"}} }, "b", warning, "pod on b has not got it"},
		"one beside a Primary":           {func(s *scene) { s.wishes.Pods = []Pod{{Node: "b"}} }, "ab", warning, "pod on b has not got it"},
		"a dead node":                    {func(s *scene) { s.kill("a") }, "b", warning, "a is away"},
		"with a pod":                     {func(s *scene) { s.runsOn("a", "ab"); s.kill("a") }, "b", critical, "Its pod is on a"},
		"a silent agent":                 {func(s *scene) { s.idle(); s.w["b"].Report = nil }, "ab", warning, "agent on b"},
		"a resync":                       {func(s *scene) { s.idle(); s.copy("b").IsGood = false }, "a", warning, "not current"},
		"a drain of the last disk":       {func(s *scene) { s.kill("a"); s.w["b"].IsCordoned = true }, "bc", warning, ""},
		"a taint on the last disk":       {func(s *scene) { s.kill("a"); s.w["b"].IsClosed = true }, "bc", warning, ""},
		"two claims":                     {func(s *scene) { other := s.another("C D b"); s.kill("a"); s.stuck("bc", other) }, "bc", warning, ""},
		"a pod on the tie-breaker":       {func(s *scene) { s.runsOn("c", "abc") }, "c", ok, ""},
		"no second node":                 {func(s *scene) { s.runsOn("a", "a") }, "a", warning, "cannot fail over"},
		"no node at all":                 {func(s *scene) { s.stuck("") }, "abc", warning, "No member can run"},
		"a node that is emptied":         {func(s *scene) { s.idle(); s.w["a"].IsEvacuated = true }, "b", warning, "has not left a"},
		"below a pod that stays":         {func(s *scene) { s.runsOn("a", "ab"); s.wishes.Pods[0].MayMove, s.w["a"].IsEvacuated = false, true }, "a", warning, "has not left a"},
		"no member has room for its pod": {func(s *scene) { s.stuck("abcd") }, "ab", warning, "only on a member"},
		"a second pod does not fit":      {func(s *scene) { s.runsOn("a", "ab"); s.wishes.Pods = append(s.wishes.Pods, Pod{IsStuck: true}) }, "a", warning, "only on a,"},
		"a Primary without a pod":        {func(s *scene) { s.stuck("b"); s.copy("a").IsPrimary = true }, "a", warning, "only on a,"},
		"no guard runs":                  {func(s *scene) { s.w["b"].LacksGuard = true }, "a", warning, "guard runs on b"},
		"after a drain":                  {func(s *scene) { s.w["b"].LacksGuard, s.w["b"].IsCordoned = true, true }, "a", ok, ""},
		"a pair":                         {(*scene).pair, "ab", ok, ""},
		"without its witness":            {func(s *scene) { s.pair(); s.copy("b").Witness.IsConnected = false }, "ab", warning, "witness"},
		"nobody answers":                 {func(s *scene) { s.w["a"].Report, s.w["b"].Report, s.w["c"].Report = nil, nil, nil }, "ab", critical, "Bring back a, b and c"},

		"urbd finds lost data":    {func(s *scene) { s.finds("b", health.BadSector, warning) }, "a", warning, "b says: It is bad-sector."},
		"the pod's node is stuck": {func(s *scene) { s.finds("a", health.IOWaits, critical) }, "a", critical, "io-waits"},
		"another node is":         {func(s *scene) { s.finds("b", health.NoQuorum, critical) }, "a", warning, "no-quorum"},
		"a mount has failed": {func(s *scene) {
			s.idle()
			s.wishes.Pods = []Pod{{Node: "b"}}
			s.finds("b", volume.NotMounted, critical)
		}, "b", critical, "not-mounted"},
		"for a pod that has left":     {func(s *scene) { s.finds("b", volume.NotMounted, critical) }, "a", ok, ""},
		"urbd has not checked":        {func(s *scene) { s.w["c"].Findings = &volume.Findings{Unknown: "Not checked."} }, "a", warning, "Not checked"},
		"both disks have failed":      {func(s *scene) { s.failDisk("a"); s.failDisk("b") }, "a", critical, "attached again"},
		"both disks are gone":         {func(s *scene) { s.wipe("a", "b") }, "ab", critical, "restore a backup"},
		"which has been rescued":      {func(s *scene) { s.kill("b"); s.kill("c"); delete(s.w, "b"); delete(s.w, "c") }, "a", warning, "The Node b is deleted"},
		"one disk is all that's left": {func(s *scene) { s.wipe("a", "c") }, "ab", critical, "urbd-csi rescue"},
	} {
		s := newScene("d")
		s.w["a"].Labels, s.w["b"].Labels, s.w["d"].Labels = []string{s.v.ID}, []string{s.v.ID}, []string{s.v.ID}
		c.change(s)
		labels := strings.Join(slices.Sorted(slices.Values(MayRun(s.v, s.w, s.wishes.Pods, Overdue{}))), "")
		if level, text := Condition(s.v, s.w, s.wishes.Pods); labels != c.labels || level != c.level || !strings.Contains(text, c.words) {
			t.Errorf("%s: the labels are on %q, want %q; %v (%s), want %v with %q", name, labels, c.labels, level, text, c.level, c.words)
		}
	}
}

func TestGuards(t *testing.T) {
	drained := func(s *scene, has map[string]Guard, node string) { s.w[node].IsCordoned = true; delete(has, node) }
	for name, c := range map[string]struct {
		change func(*scene, map[string]Guard)
		want   string
	}{
		"all is well": {func(*scene, map[string]Guard) {}, "a:spare b:spare c:spare"},
		"all are cordoned": {func(s *scene, _ map[string]Guard) {
			s.w["a"].IsCordoned, s.w["b"].IsCordoned, s.w["c"].IsCordoned = true, true, true
		}, "a:spare b:spare c:spare"},
		"a guard has not started": {func(_ *scene, has map[string]Guard) { delete(has, "b") }, "a:spare b:needed c:spare"},
		"a node is down":          {func(s *scene, _ map[string]Guard) { s.kill("b"); s.w["b"].IsDown = true }, "a:needed c:needed"},
		"a node is drained":       {func(s *scene, has map[string]Guard) { drained(s, has, "c") }, "a:needed b:needed"},
		"and is needed again":     {func(s *scene, has map[string]Guard) { drained(s, has, "a"); s.kill("b") }, "a:late b:needed c:needed"},
		"two are drained":         {func(s *scene, has map[string]Guard) { drained(s, has, "a"); drained(s, has, "b") }, "a:late b:late c:needed"},
		"of which one may go": {func(s *scene, has map[string]Guard) {
			s.w["a"].IsCordoned, s.w["b"].IsCordoned, has["a"], has["b"] = true, true, Guard{Class: Late}, Guard{Class: Late}
		}, "b:late c:needed"},
		"a resync":          {func(s *scene, _ map[string]Guard) { s.copy("b").IsGood = false }, "a:needed b:spare c:needed"},
		"a deleted Node":    {func(s *scene, _ map[string]Guard) { delete(s.w, "b") }, "a:needed c:needed"},
		"two members":       {func(s *scene, _ map[string]Guard) { s.settle("A B") }, "a:needed b:needed"},
		"and a witness":     {func(s *scene, _ map[string]Guard) { s.pair() }, "a:spare b:spare"},
		"that is away":      {func(s *scene, _ map[string]Guard) { s.pair(); s.copy("a").Witness.IsConnected = false }, "a:spare b:needed"},
		"a node is emptied": {func(s *scene, _ map[string]Guard) { s.w["c"].IsEvacuated = true }, "a:spare b:spare c:needed"},
		"may-stop refuses": {func(s *scene, _ map[string]Guard) {
			s.w["b"].Findings = &volume.Findings{Harms: map[string]string{s.v.ID: "No."}}
		}, "a:spare b:needed c:spare"},
	} {
		s, has := newScene("d"), map[string]Guard{}
		for node := range s.w {
			has[node] = Guard{Class: Spare, IsReady: true}
		}
		c.change(s, has)
		guards, got := Guards([]*volume.Volume{s.v}, s.w, has), []string{}
		for _, node := range slices.Sorted(maps.Keys(guards)) {
			got = append(got, fmt.Sprint(node, ":", guards[node].Class))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", name, guards, c.want)
		}
	}
}

func TestRescue(t *testing.T) {
	for name, c := range map[string]struct {
		more   string
		change func(*scene)
		want   string // The node and the next layout, or words of the refusal.
	}{
		"two are installed anew":  {"", func(s *scene) { s.wipe("a", "c") }, "b: <nil>"},
		"two are deleted":         {"d e", func(s *scene) { s.wipe("a", "c"); delete(s.w, "a"); delete(s.w, "c") }, "b:B D e <nil>"},
		"and no node is left":     {"", func(s *scene) { s.wipe("a", "c"); delete(s.w, "a"); delete(s.w, "c") }, "b: <nil>"},
		"the tie-breaker is back": {"", func(s *scene) { s.wipe("a", "c"); delete(s.w, "a") }, "b:B C <nil>"},
		"one is only silent":      {"", func(s *scene) { s.wipe("c"); s.kill("a") }, "a may still run"},
		"the disk is not whole":   {"", func(s *scene) { s.wipe("a", "c"); s.copy("b").IsGood = false }, "no node has a whole copy"},
		"the nodes are apart":     {"", func(s *scene) { s.cut("a"); s.cut("b"); s.cut("c") }, "reach each other"},
	} {
		s, layout := newScene(c.more), ""
		c.change(s)
		node, next, err := Rescue(s.v, s.w, nil, Wishes{}, "")
		if next != nil {
			layout = layoutOf(next.Members)
		}
		if got := fmt.Sprintf("%s:%s %v", node, layout, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %q", name, got, c.want)
		}
	}
}

func TestWhatIsNotRemoved(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*scene)
		hasSecret bool
		want      string
	}{
		"an unused volume": {(*scene).idle, false, ""},
		"a Primary":        {func(*scene) {}, true, "staged on a"},
		"a Primary with a silent agent": {func(s *scene) {
			s.copy("b").Peers["a"], s.w["a"].Report = volume.Peer{IsConnected: true, IsPrimary: true}, nil
		}, true, "staged on a"},
		"a node is cleaned later": {func(s *scene) { s.kill("a") }, true, ""},
		"which needs the Secret":  {func(s *scene) { s.kill("a") }, false, "stay on a"},
		"or else a deleted Node":  {func(s *scene) { s.kill("a"); delete(s.w, "a") }, false, ""},
	} {
		s := newScene("")
		c.change(s)
		if got := s.w.WhyKept(s.v.ID, c.hasSecret); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
