package ecosystem

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// forPromoter is a resource as drbd-reactor's promoter wants it.
var forPromoter = native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, Net: "rr-conflict retry-connect;",
	More: `options { auto-promote no; quorum majority; on-no-quorum io-error; on-no-data-accessible io-error;
		on-suspended-primary-outdated force-secondary; }`}

// What drbd-reactor asks at its start, and the events by which it moves a service.
func TestReactor_Questions(t *testing.T) {
	c := cluster(t, forPromoter)
	a, b := c.Nodes[0], c.Nodes[1]
	for name, least := range map[string]string{"DRBD_KERNEL": "090107", "DRBDADM": "091d00"} {
		code := regexp.MustCompile(`(?m)^` + name + `_VERSION_CODE=0x([0-9a-f]{6})$`).FindStringSubmatch(a.Run("drbdadm", "--version"))
		if code == nil || code[1] < least {
			t.Errorf("%s: %q, want %s at least", name, code, least)
		}
	}
	says(t, c.Nodes[2], "none", true, "drbdadm", "sh-ll-dev", "r0")
	var shown [1]struct {
		Options     map[string]any
		Connections [1]struct{ Net map[string]any }
	}
	if err := json.Unmarshal([]byte(a.Run("drbdsetup", "show", "--show-defaults", "--json", "r0")), &shown); err != nil {
		t.Fatal(err)
	}
	if o := shown[0].Options; o["auto-promote"] != false || o["quorum"] != "majority" || shown[0].Connections[0].Net["fencing"] != "dont-care" {
		t.Errorf("show: %v", shown)
	}

	a.Run("drbdsetup", "primary", "r0")
	b.Await("a Primary elsewhere", func(s *native.Status) bool { return s.MayPromote == "no" })
	if status := b.Run("drbdsetup", "status", "--json", "r0"); !strings.Contains(status, `"peer-role": "Primary"`) {
		t.Error(status)
	}
	a.Cut()
	a.Await("no quorum", func(s *native.Status) bool { return s.Quorum["0"] == "no" })
	a.Run("drbdsetup", "secondary", "--force", "r0")
	b.Await("its turn", func(s *native.Status) bool { return s.MayPromote == "yes" })
	b.Run("drbdsetup", "primary", "r0")
	a.Reconnect()
	c.InSync()
	b.Run("drbdsetup", "secondary", "r0")
	a.Await("its turn again", func(s *native.Status) bool { return s.MayPromote == "yes" })
}

// The stream that drbd-reactor reads outlives a Primary's daemon, and gives no reason to stop a
// service, whenever it is polled.
func TestReactor_NextDaemon(t *testing.T) {
	c := cluster(t, forPromoter)
	a := c.Nodes[0]
	a.Run("drbdsetup", "primary", "r0")
	events := a.Start("events", "bash", "-c", "exec drbdsetup events2 --full --poll < <(while echo n; do sleep 0.02; done)")
	for i, replace := range []func(){func() {}, func() { a.Upgrade() }, a.Restart, func() { a.Kill(); a.Boot() }} {
		replace()
		c.InSync()
		a.Await("its role", func(s *native.Status) bool { return s.Role == "Primary" })
		do(t, a, native.Minor(0, 0), native.Write, 0, make([]byte, 4096<<i))
		lab.Eventually(t, timeout, "news of this daemon", func() error {
			if log := events.Log(); !strings.Contains(log, fmt.Sprintf(" written:%d ", 4<<i)) {
				return fmt.Errorf("%s", log)
			}
			return nil
		})
	}
	if line := regexp.MustCompile(`destroy|resource .*role:Secondary|.*(quorum:no| disk:Diskless)`).FindString(events.Log()); line != "" {
		t.Error("it said ", line)
	}
}
