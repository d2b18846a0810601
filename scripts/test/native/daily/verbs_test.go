package daily

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// harmless matches the verbs that change nothing.
var harmless = regexp.MustCompile(`^(sh-.*|wait-.*|convert-dump|dump.*|show.*|status|health|doctor|look-at-disk|may-stop|hidden-commands|[cd]state|(peer-)?role|get-gi|` +
	`events2|proc-drbd|hexdump-superblock|verify-dump|read-dev-uuid|view|split-brain-image)$`)

// handlers matches the verbs that only run a program of the administrator.
var handlers = regexp.MustCompile(`^(pri-.*|.*-resync-.*|(un)?fence-peer|initial-split-brain|local-io-error|out-of-sync|quorum-lost|disconnected)$`)

// features is the folder that has those of the features.
const features = "../../../../internal/"

// testedElsewhere names, for the verbs that need more than one resource of one node, the tests that refuse
// and interrupt them: a file, and the functions in it.
var testedElsewhere = map[string][]string{
	"up":          {"refuse_test.go", "TestUpCanBeRepeated"},
	"init":        {features + "provision/e2e/init_test.go", "TestInit_ExistingData", "TestInit_RepeatedAfterFailure"},
	"init-node":   {features + "provision/e2e/init_test.go", "TestInit_ExistingData", "TestInit_RepeatedAfterFailure"},
	"split-brain": {features + "provision/e2e/splitbrain_test.go", "TestSplitBrain_Pair", "TestSplitBrain_ThreeDisksWithoutSSH"},
	"apply":       {features + "provision/e2e/apply_test.go", "TestApply_Refusals", "TestApply_LostNodes"},
	"destroy":     {features + "provision/e2e/apply_test.go", "TestApply_Refusals", "TestDestroy"},
	"checksums":   {features + "checksums/e2e/verb_test.go", "TestAddForgetAndRemove", "TestAddForgetAndRemove"},
	"scrub":       {features + "scrub/e2e/scrub_test.go", "TestMistakes", "TestGoesOnWhereItWasInterrupted"},

	"service":      serviceTests,
	"service-node": serviceTests,
	"move":         serviceTests,
	"promoter":     serviceTests,

	"backup":      backupTests,
	"backup-node": backupTests,
	"restore":     {features + "backup/e2e/restore_test.go", "TestRestore_Refusals", "TestRestore_RepeatedAfterInterruption"},
	"snapshot":    {features + "backup/farcopy/e2e/undo_test.go", "TestSnapshotAndRollback"},
	"rollback":    {features + "backup/farcopy/e2e/undo_test.go", "TestSnapshotAndRollback", "TestKilledRollbackOfAService"},

	"notify":   {features + "notify/e2e/notify_test.go", "TestMessages"},
	"notifier": {features + "notify/e2e/notify_test.go", "TestMessages"},

	"repeater":      {features + "backup/farcopy/e2e/every_test.go", "TestEvery"},
	"repeater-node": {features + "backup/farcopy/e2e/every_test.go", "TestEvery"},
}

var backupTests = []string{features + "backup/e2e/backup_test.go", "TestBackup_Refusals", "TestBackup_RepeatedAfterKills"}

var serviceTests = []string{features + "service/e2e/service_test.go", "TestRefusalsAndTheBareRole", "TestLifeOfAService"}

// A verb that the help of a tool lists has to be refused by one test and interrupted by another, unless it
// changes nothing. A verb of urbdsetup or urbdmeta is tested by the verb of urbdadm that has its name.
func TestEveryVerbIsRefusedAndRepeated(t *testing.T) {
	n := native.New(t, native.Options{Nodes: []string{"alpha"}, DiskMB: diskMB, Down: true}).Nodes[0]
	var refusedVerbs, repeatedVerbs []string
	for _, r := range slices.Concat(refusals, refusalsBesideResync, refusalsWhileDown) {
		refusedVerbs = append(refusedVerbs, command(n, r.line)...)
	}
	for _, r := range slices.Concat(repetitionsWhileDown, repetitionsWhileAlone, repetitionsWhileConnected) {
		repeatedVerbs = append(repeatedVerbs, command(n, r.line)...)
	}
	for help, pattern := range map[string]string{
		"urbdadm help all; urbdadm hidden-commands": `(?m)^ ([a-z]\S*) +(\S*) *$|^  ([a-z]\S*)  +[A-Z]`,
		"urbdsetup help":  `(?m)^    (\S+) - `,
		"urbdmeta --help": `(?m)^  ([a-z]\S*) .*   `,
	} {
		var verbs []string
		for _, found := range regexp.MustCompile(pattern).FindAllStringSubmatch(n.Shell("exec 2>&1; "+help), -1) {
			verbs = append(verbs, strings.Fields(strings.Join(found[1:], " "))...)
		}
		if !slices.Contains(verbs, "forget-peer") || !slices.Contains(verbs, "check-resize") {
			t.Errorf("%s has another form than this test expects. These verbs were found: %v", help, verbs)
		}
		for _, verb := range verbs {
			if harmless.MatchString(verb) || handlers.MatchString(verb) || testedElsewhere[verb] != nil {
				continue
			}
			if !slices.Contains(refusedVerbs, verb) {
				t.Errorf("%s lists %s, and refuse_test.go has no row for it", help, verb)
			}
			if !slices.Contains(repeatedVerbs, verb) {
				t.Errorf("%s lists %s, and repeat_test.go has no row for it", help, verb)
			}
		}
	}
	for verb, where := range testedElsewhere {
		text, err := os.ReadFile(where[0])
		for _, test := range where[1:] {
			if !strings.Contains(string(text), "func "+test+"(") {
				t.Errorf("%s is said to be tested by %s, which is not in %s (%v)", verb, test, where[0], err)
			}
		}
	}
}
