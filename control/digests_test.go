package control

import (
	"testing"

	"github.com/urbd/urbd/control/genl"
)

// TestDriverNames: LINSTOR writes the names that /proc/crypto has for drivers.
func TestDriverNames(t *testing.T) {
	var c NetConf
	genl.NetOptions.SetDefaults(&c)
	c.CRAMHMACAlg, c.IntegrityAlg, c.CSumsAlg, c.VerifyAlg = "sha512-generic", "crc32c-intel", "sha1-ni", "crct10dif-pclmul"
	if r := checkNetConf(&c); !r.Succeeded() {
		t.Errorf("%+v", r)
	}
	c.CRAMHMACAlg = "crct10dif-pclmul"
	if checkNetConf(&c).Code != genl.ErrAuthAlg {
		t.Error("a CRC was accepted for authentication")
	}
}
