package adm

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/proc/systemd"
)

// bootTimeout is longer than the two minutes for which systemd waits for the network.
const bootTimeout = 5 * time.Minute

// awaitUnit has wait-connect and wait-sync wait until systemd has brought the resource up. Before that the daemon lacks
// the resource, or has it without the connections that are to be waited for.
func (a *app) awaitUnit(c *call) {
	unit, limit := "urbd@"+c.res+".service", bootTimeout
	if group, _ := os.ReadFile("/proc/self/cgroup"); strings.Contains(string(group), "/"+unit) {
		return // The unit would wait for itself.
	}
	for _, arg := range c.args {
		if text, ok := strings.CutPrefix(arg, "--wfc-timeout="); ok {
			if seconds, _ := strconv.Atoi(text); seconds > 0 { // urbdsetup refuses what is no number.
				limit = time.Duration(seconds) * time.Second
			}
		}
	}
	if !systemd.Starting()[unit] {
		return
	}
	fmt.Fprintf(a.stderr, "Waiting until systemd has started %s.\n", unit)
	for end := time.Now().Add(limit); systemd.Starting()[unit] && time.Now().Before(end); {
		time.Sleep(250 * time.Millisecond)
	}
}
