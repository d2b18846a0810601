package allnodes

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/health"
)

func TestAServiceThatDiffersIsNotFixedByAdjust(t *testing.T) {
	with := func(service string) answer {
		return answer{report: &health.NodeReport{Settings: map[string]map[string]string{"db": {ServiceName: service, "quorum": "majority"}}}}
	}
	f, isFound := differingSettings("db", []string{"alpha", "beta"}, map[string]answer{"alpha": with("app"), "beta": with("none")})
	if !isFound || strings.Contains(f.Next, "adjust") || !strings.Contains(f.Next, "urbdadm service db resume") {
		t.Errorf("the advice is %q", f.Next)
	}
}
