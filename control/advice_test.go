package control

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
)

func TestAdviceOnShrinkingCanBeFollowed(t *testing.T) {
	here, there := &Resource{Name: "r0"}, &Resource{Name: "r0", Connections: make([]Connection, 1)}
	here.Info.Role = genl.RolePrimary
	there.Connections[0].Info.Role, there.Connections[0].Net.Name = genl.RolePrimary, "beta"
	for _, c := range []struct {
		res  *Resource
		cmd  genl.Command
		code genl.RetCode
		want string
	}{
		{here, genl.CmdResize, genl.SSDeviceInUse, "'urbdadm secondary r0' here"},
		{there, genl.CmdResize, genl.SSDeviceInUse, "'urbdadm secondary r0' on beta"},
		{there, genl.CmdAttach, genl.ErrImplicitShrink, "former size again, and run 'urbdadm adjust r0'"},
	} {
		q := request{m: &genl.Message{Command: c.cmd}, res: c.res}
		if said := q.advice(c.code); !strings.Contains(said, c.want) {
			t.Errorf("the advice lacks %q: %s", c.want, said)
		}
	}
}
