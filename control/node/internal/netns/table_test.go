package netns

import (
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/internal/stored/storedtest"
)

func TestDamagedTable(t *testing.T) {
	file, local := filepath.Join(t.TempDir(), "namespaces.json"), netip.MustParseAddrPort("192.0.2.1:7788")
	if err := tableFile.Write(file, map[netip.AddrPort]ID{local: {}}); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, file, func() (isKnown bool, refusal error) {
		isKnown = (&Table{File: file, OnRefusal: func(err error) { refusal = err }}).Lookup(local) != nil
		return isKnown, refusal
	})
}
