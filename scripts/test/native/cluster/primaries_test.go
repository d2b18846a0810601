package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// A third node that crashed, or was invalidated, gets its data while two Primaries go on writing.
func TestThirdNodeBesideTwoPrimaries(t *testing.T) {
	c := three(t, native.Options{Dual: true, Net: "allow-two-primaries yes;"})
	primaries, third := c.Nodes[:2], c.Nodes[2]
	primaries[1].Run("urbdadm", "primary", r0)
	var load native.Load
	for round, setback := range []func(){
		func() {
			third.Kill()
			for _, n := range primaries {
				n.Await("loss of the third node", apart(third))
			}
			load.Await(t)
			third.Boot()
		},
		func() { third.Run("urbdadm", "invalidate", r0) },
	} {
		for i, n := range primaries {
			load.Start(n, native.Minor(i, 0), uint64(2*round+i))
		}
		load.Await(t)
		setback()
		lab.Eventually(t, time.Minute, "the end of the resync", func() error { // events may not have told of its beginning
			if disks := third.Run("urbdadm", "dstate", r0); !strings.HasPrefix(disks, "UpToDate") {
				return errors.New(disks)
			}
			return nil
		})
		disksAre(c, 0, "UpToDate", "UpToDate", "UpToDate")
		load.Await(t)
		load.End(t)
		c.Compare(&load, primaries[0], native.Minor(0, 0))
	}
}
