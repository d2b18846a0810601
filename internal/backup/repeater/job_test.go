package repeater

import (
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/remote"
)

func nodeThatSays(r reply) *node { return &node{Session: &remote.Session{Host: "beta"}, reply: r} }

func TestRetentionOfASchedule(t *testing.T) {
	folderWith := func(k model.Retention) reply { return reply{Listing: &model.Listing{ID: "F", Retention: k}} }
	const often = "--keep-daily 7, with --keep-hourly 24, with --keep-last 12, with --keep-minutely 30"
	for name, c := range map[string]struct {
		seconds int64
		reply   reply
		options string
	}{
		"a new folder":                 {30, reply{}, often},
		"a folder of single backups":   {30, folderWith(model.DefaultRetention), often},
		"the command is repeated":      {30, folderWith(model.RetentionFor(time.Second)), often},
		"hourly":                       {3600, reply{}, "--keep-daily 7, with --keep-hourly 24, with --keep-last 3"},
		"daily":                        {86400, reply{}, "--keep-daily 7, with --keep-last 3"},
		"a rule that somebody has set": {30, folderWith(model.Retention{Monthly: 12}), ""},
	} {
		j := &Job{nodes: []*node{nodeThatSays(c.reply)}}
		s, retention := j.chooseRetention(&farcopy.Schedule{Folder: "far:/b", Seconds: c.seconds, Options: map[string]string{}})
		if _, options, _ := strings.Cut(describe(s), ", with "); options != c.options || !strings.Contains(j.describeRetention(retention), "--keep-") {
			t.Errorf("%s: %s. %s", name, describe(s), j.describeRetention(retention))
		}
	}
}

func TestDefaultRetentionGivesWayToAChosenOne(t *testing.T) {
	usual, chosen := model.RetentionFor(time.Second), model.Retention{Monthly: 12}
	if retentionOfRound(&usual, chosen, false) != nil {
		t.Error("a default replaces a rule that was chosen later")
	}
	if retentionOfRound(&usual, chosen, true) == nil || retentionOfRound(&usual, model.DefaultRetention, false) == nil || retentionOfRound(&chosen, model.Retention{Last: 1}, false) == nil {
		t.Error("a rule that the plan has shown is not set")
	}
}

func TestPlanNamesTheBackupsThatAPolicyRemoves(t *testing.T) {
	l := &model.Listing{ID: "F", Retention: model.DefaultRetention}
	for i := range 5 {
		l.Backups = append(l.Backups, model.Backup{Number: int64(i + 1), VerifiedAt: time.Now(), Time: time.Now().AddDate(0, 0, i-5)})
	}
	j := &Job{nodes: []*node{nodeThatSays(reply{Listing: l}), nodeThatSays(reply{Listing: l})}}
	plan := j.describeRetention(&model.Retention{Last: 3})
	for i, times := range []int{1, 1, 1, 0, 0} { // The backup that is to come counts too.
		if name := l.Backups[i].Name(); strings.Count(plan, name) != times {
			t.Errorf("%s should be %d times in:\n%s", name, times, plan)
		}
	}
}

func TestBeginning(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		statuses           [2]farcopy.Status
		isSuccess, isFinal bool
	}{
		"nobody has looked":            {},
		"the folder is being opened":   {statuses: [2]farcopy.Status{{IsSending: true}}},
		"somebody else has the folder": {statuses: [2]farcopy.Status{{IsBusy: true}, {IsBusy: true}}},
		"a state of the former rule":   {statuses: [2]farcopy.Status{{Owed: 2, Number: 1, Newest: now}}},
		"an old state":                 {statuses: [2]farcopy.Status{{Number: 1, Newest: now.Add(-time.Hour)}}},
		"one fails":                    {statuses: [2]farcopy.Status{{Error: "full"}}},
		"none can":                     {statuses: [2]farcopy.Status{{Error: "full"}, {IsUnfit: true}}, isFinal: true},
		"blocks are on the way":        {statuses: [2]farcopy.Status{{IsSending: true, IsCopying: true}}, isSuccess: true},
		"all know of a state":          {[2]farcopy.Status{{Newest: now}, {Newest: now}}, true, true},
	} {
		var nodes []*node
		for _, s := range c.statuses {
			nodes = append(nodes, nodeThatSays(reply{Report: &peerReport{Status: s, Date: now}}))
		}
		if b := firstBackupOf(nodes, &farcopy.Schedule{Seconds: 30}); (b.success != "") != c.isSuccess || b.isFinal != c.isFinal {
			t.Errorf("%s: %+v", name, b)
		}
	}
}
