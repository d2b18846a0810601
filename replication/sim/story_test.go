package sim

import (
	stdflag "flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unsafe"
)

// This file reads the stories that the explorer of package record writes, and has the real cores play them.
//
// A story looks like this:
//
//	# A line like this is a comment.
//	disks: a b
//	primary: a
//	without rule: 7
//	a loses b
//	a draws a generation
//	a stores its vote
//	a reports to c
//	settle ac
//
// The nodes are a, b and c. At first they are all connected, and the Primary has written. "without rule" is optional. Each
// further line is a step; storysteps_test.go lists the steps.
//
// The stories without a rule are in testdata/stories, and "go test ./replication/internal/record -update" writes them anew.
// The intact cores have to pass all of them. Each is played once more with its rule taken out of the real cores, by a
// switch that only tests can reach. Without the rule the simulator finds this:
//
//   - Rules VoterIdentity, ReadLease, RestartDelay: The shortest story fails: a record forgets one that counts
//     (VoterIdentity), or a replaced Primary answers a read.
//   - Rules MajorityCommit, Election, ConfirmedWrites, CurrentData, ReplacedPrimary: The layer below the record stops
//     the shortest story, mostly because the tie-breaker has heard of the new generation. A story with a detour fails:
//     an answered write is lost (MajorityCommit, ConfirmedWrites), a record forgets one that counts (Election,
//     CurrentData), or a replaced Primary answers a read (ReplacedPrimary).
//   - Rules TermPromise, OneAtATime, AgreeFirst, Loyalty, OneVoterChange: Nothing. The real cores do not follow these
//     stories to their end. They drop no voter that DRBD's count still needs (OneAtATime, OneVoterChange), take up a
//     proposed generation by themselves (AgreeFirst), and refuse a second Primary in a transaction (Loyalty). Only the
//     explorer shows that these five rules are needed.
//   - The rules of two Primaries: No failure is required. Only the explorer shows that they are needed.

var (
	storyFile  = stdflag.String("story", "", "play the story in this `file` alone")
	storyTrace = stdflag.Bool("story.trace", false, "print the whole trace of that story")
)

// script is a story that has been read.
type script struct {
	disks   int // The first nodes have disks.
	primary int
	without int // The explorer had taken out the rule with this number, or none if it is 0.
	steps   []scriptStep
}

type scriptStep struct {
	line  int
	text  string
	kind  *storyStep
	nodes []int // The nodes that the text names, in its order.
}

var nodeName = regexp.MustCompile(`\b[abc]\b`)

func parseScript(text string) (*script, error) {
	s := &script{}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if !s.parseHeader(line) && !s.parseStep(i+1, line) {
			return nil, fmt.Errorf("line %d: %q is neither a header nor a step of a story", i+1, line)
		}
	}
	if s.disks == 0 {
		return nil, fmt.Errorf("the story has no line 'disks: a b' or 'disks: a b c'")
	}
	return s, nil
}

func (s *script) parseHeader(line string) bool {
	switch key, value, _ := strings.Cut(line, ": "); {
	case key == "disks" && (value == "a b" || value == "a b c"):
		s.disks = len(strings.Fields(value))
	case key == "primary" && len(value) == 1 && nodeName.MatchString(value):
		s.primary = int(value[0] - 'a')
	case key == "without rule":
		number, err := strconv.ParseUint(value, 10, 8)
		s.without = int(number)
		return err == nil
	default:
		return false
	}
	return true
}

func (s *script) parseStep(number int, line string) bool {
	for i := range storySteps {
		match := storySteps[i].pattern().FindStringSubmatch(line)
		if match == nil {
			continue
		}
		step := scriptStep{line: number, text: line, kind: &storySteps[i]}
		for _, name := range strings.Join(match[1:], "") {
			step.nodes = append(step.nodes, int(name-'a'))
		}
		s.steps = append(s.steps, step)
		return len(step.nodes) != 2 || step.nodes[0] != step.nodes[1] || strings.Contains(line, "the disk of")
	}
	return false
}

func readScript(t *testing.T, path string) *script {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s, err := parseScript(string(text))
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return s
}

// takeOutRule has a core ignore a rule of the record. The product has no way to do that, so this function
// writes to the unexported field that the explorer uses.
func takeOutRule(n *Node, number int) {
	const ruleRestartDelay = 12 // This rule has acted by the time the volume exists.
	rules := reflect.ValueOf(n.Core).Elem().FieldByName("vols").Index(0).Elem().FieldByName("record").FieldByName("rules")
	writable := func(v reflect.Value) reflect.Value {
		return reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem()
	}
	writable(rules.FieldByName("without")).SetUint(uint64(number))
	if number == ruleRestartDelay {
		writable(rules.FieldByName("lease").FieldByName("toOwner").FieldByName("until")).SetInt(0)
	}
}

// checkedWithoutRule names the stories in which the real cores fail without the story's rule, and has some words
// of the failure. In the other stories the layer below the record stands in the way too.
var checkedWithoutRule = map[string]string{
	"rule-01-detour": lostWrite,
	"rule-03-detour": lostRecord,
	"rule-06-detour": lostWrite,
	"rule-07-detour": lostRecord,
	"rule-10":        lostRecord,
	"rule-11":        staleRead,
	"rule-12":        staleRead,
	"rule-13-detour": staleRead,
	"fault-3":        lostRecord,
	"fault-5":        lostRecord,
}

const (
	lostWrite  = "is not what was written last"
	lostRecord = "which does not go on from record"
	staleRead  = "had a read answered that began after another node was promoted"
)

// The intact cores pass each story. Without the story's rule they fail those of checkedWithoutRule.
func TestExplorersStories(t *testing.T) {
	if *storyFile != "" {
		showStory(t, readScript(t, *storyFile))
		return
	}
	paths, _ := filepath.Glob("testdata/stories/*.txt")
	observed := 0
	for _, path := range paths {
		s, name := readScript(t, path), strings.TrimSuffix(filepath.Base(path), ".txt")
		for seed := range max(*clusterSeeds, 3) {
			if p := s.play(seed, 0, nil); p.failure != nil {
				t.Errorf("%s, seed %d: %s\nagain: make long JOB=story FILE=replication/sim/%s SEED=%d", name, seed, p.failure.What, path, seed)
			}
		}
		p := s.play(0, s.without, nil)
		t.Logf("%s without rule %d: %s", name, s.without, p.verdict())
		if want, listed := checkedWithoutRule[name]; listed {
			observed++
			if !strings.Contains(p.verdict(), want) {
				t.Errorf("%s without rule %d: %s. The simulator should have found %q.", name, s.without, p.verdict(), want)
			}
		}
	}
	if observed != len(checkedWithoutRule) {
		t.Errorf("only %d of the %d stories of checkedWithoutRule are there", observed, len(checkedWithoutRule))
	}
}

// showStory plays a story, and prints where the cores have deviated from it.
func showStory(t *testing.T, s *script) {
	var log func(string)
	if *storyTrace {
		log = func(line string) { fmt.Println(line) }
	}
	show := func(title string, without int) *player {
		fmt.Printf("%s:\n", title)
		p := s.play(*clusterSeed, without, log)
		for _, deviation := range p.deviations {
			fmt.Printf("  %s\n", deviation)
		}
		fmt.Printf("  Result: %s\n", p.verdict())
		return p
	}
	if p := show("With all rules", 0); p.failure != nil {
		t.Error(p.failure.What)
	}
	if s.without != 0 {
		show(fmt.Sprintf("Without rule %d", s.without), s.without)
	}
}

func TestExplorersStories_BadText(t *testing.T) {
	for text, want := range map[string]string{
		"a loses b":                   "no line 'disks",
		"disks: a c":                  "line 1",
		"disks: a b\nprimary: d":      "line 2",
		"disks: a b\nwithout rule: x": "line 2",
		"disks: a b\n\na loses d":     "line 3",
		"disks: a b\na loses a":       "line 2",
	} {
		if _, err := parseScript(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: the error is %v, and should say %q", text, err, want)
		}
	}
}

// The player keeps the order of a story, and says where the cores do not.
func TestExplorersStories_OrderIsKept(t *testing.T) {
	const begin = "disks: a b c\na starts a write\nthe write of a reaches the disk of b\n"
	for end, want := range map[string]string{
		"the write of a reaches the disk of c\na answers the write": "",
		"a answers the write":            "needed first: the write of a reaches the disk of c",
		"b stores its vote":              "no vote to store",
		"a loses c\na answers the write": "needed first: a stores its vote",
	} {
		s, err := parseScript(begin + end)
		if err != nil {
			t.Fatal(err)
		}
		p := s.play(0, 0, nil)
		if got := strings.Join(p.deviations, "\n"); p.failure != nil || !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: %s, with the deviations %q; want %q", end, p.verdict(), got, want)
		}
	}
}
