// Command urbdadm is DRBD's high-level administration tool: it reads the
// configuration and runs urbdsetup and urbdmeta. Called drbdadm through a link,
// it runs drbdsetup and drbdmeta instead.
package main

import (
	"os"

	"github.com/urbd/urbd/cmd/urbdadm/internal/adm"
)

// version is the version of urbd that --version prints; the build sets it.
var version = "devel"

func main() {
	adm.Version = version
	os.Exit(adm.Main(os.Args))
}
