package pair

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/scripts/lab"
)

// kernel9 drives the module of DRBD 9 by its drbdsetup, which takes the same words as ours.
type kernel9 struct{ kernel }

// These are the pairs with kernel DRBD 9, and the first one is the reference. Its module cannot be loaded together with
// the in-tree one.
var Names9 = []string{"99", "9u", "u9"}

const drbdsetup = programs + "/drbdsetup"

// Load9 loads DRBD 9's modules from a folder.
func Load9(folder string) error {
	for _, m := range []string{"libcrc32c", "lru_cache", "handshake", "tls"} {
		_ = lab.Here("modprobe", m) // what is built in is no module
	}
	for _, dir := range []string{"/run/lock", "/run/drbd", "/var/lib/drbd"} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	return errors.Join(lab.Here("insmod", filepath.Join(folder, "drbd.ko"), "usermode_helper=disabled"),
		lab.Here("insmod", filepath.Join(folder, "drbd_transport_tcp.ko")))
}

func (k kernel9) command(n *Node, verb string, args []string) [][]string {
	lines := k.own(n, urbd{}.command(n, verb, args))
	if verb == "attach" && !n.clean() {
		disk := n.Lower().Path
		lines = append([][]string{{drbdmeta, "--force", strconv.Itoa(n.Minor), "v09", disk, "internal", "apply-al"}}, lines...)
	}
	return lines
}

// awaitFreed waits until the minor can be had again: the module lets go of it some time after down has
// returned. If it never does, the next new-minor says so.
func (kernel9) awaitFreed(n *Node) {
	for end := time.Now().Add(lab.Scale(30 * time.Second)); time.Now().Before(end); time.Sleep(pollEvery) {
		if _, err := os.Stat(fmt.Sprintf("/sys/devices/virtual/block/drbd%d", n.Minor)); err != nil {
			return
		}
	}
}

// own adapts command lines from urbd to the kernel. A daemon has one node's resource in its own namespace, while the
// kernel has the resources of all nodes.
func (kernel9) own(n *Node, lines [][]string) [][]string {
	for _, line := range lines {
		for i, word := range line {
			switch {
			case i == 0:
				line[i] = drbdsetup
			case i == 2 && word == resource:
				line[i] = n.Name
			}
		}
	}
	return lines
}

// debug is a file about the node.
func (kernel9) debug(n *Node, file string) (string, error) {
	text, err := os.ReadFile("/sys/kernel/debug/drbd/resources/" + n.Name + "/" + file)
	return string(text), err
}

func (k kernel9) state(n *Node) (State, error) {
	text, err := k.debug(n, fmt.Sprintf("connections/%s/%d/proc_drbd", n.peer.Label, n.Volume))
	if errors.Is(err, fs.ErrNotExist) {
		return unconfigured, nil
	}
	m := procDRBD.FindStringSubmatch(text)
	if err != nil || m == nil {
		return State{}, fmt.Errorf("%s: %w: %q", n.Label, err, text)
	}
	oos, err := strconv.ParseInt(m[8], 10, 64)
	s := State{Conn: m[2], Role: m[3], PeerRole: m[4], Disk: m[5], PeerDisk: m[6], Flags: m[7][:5], OutOfSync: oos}
	switch s.Conn {
	case "Established":
		s.Conn = "Connected"
	case "Off":
		s.Conn, err = k.connection(n)
	}
	if s.Conn == "StandAlone" && s.Disk == "Diskless" && s.Role == "Secondary" {
		return unconfigured, nil
	}
	return s, err
}

var family9 = sync.OnceValues(func() (*netlink.GenlFamily, error) { return netlink.GenlFamilyGet("drbd") })

// ask9 sends the module a message, and returns its answers.
func ask9(m *genl.Message, flags int) ([][]byte, error) {
	family, err := family9()
	if err != nil {
		return nil, err
	}
	req := nl.NewNetlinkRequest(int(family.ID), flags)
	const headers = 12
	b := m.Append(nil)
	nests, err := genl.Attrs(b[headers:])
	if err != nil {
		return nil, err
	}
	b = b[:headers:headers]
	for _, a := range nests { // the kernel insists on the flag
		b = append(b, nl.NewRtAttr(int(a.Attr.Type|unix.NLA_F_NESTED), a.Value).Serialize()...)
	}
	req.AddRawData(b)
	return req.Execute(unix.NETLINK_GENERIC, 0)
}

// connection returns the state of a connection that does not replicate, by its name in DRBD 8.4. No file has it, and a
// process for each poll would take most of the guest's time.
func (kernel9) connection(n *Node) (string, error) {
	answers, err := ask9(genl.NewMessage(genl.CmdGetConnections, genl.NoMinor, 0), unix.NLM_F_DUMP)
	if err != nil {
		return "", fmt.Errorf("%s: connections: %w", n.Label, err)
	}
	var info genl.ConnectionInfo // StandAlone if the resource went meanwhile
	for _, b := range answers {
		m, err := genl.Parse(b)
		if err != nil {
			return "", err
		}
		of, err := m.Context()
		if err == nil && of.ResourceName == n.Name && of.PeerNodeID == uint32(n.peer.ID) {
			_, err = m.Get(&info)
		}
		if err != nil {
			return "", err
		}
	}
	switch s := info.State.String(); s {
	case "Connecting":
		return "WFConnection", nil
	case "Connected":
		return "WFReportParams", nil
	default:
		return s, nil
	}
}

// generation reads the UUIDs where no process is needed for it.
func (k kernel9) generation(n *Node) (g Generation, err error) {
	text, err := k.debug(n, fmt.Sprintf("volumes/%d/data_gen_id", n.Volume))
	if err != nil {
		return g, errNoDisk
	}
	lines := strings.Fields(text)
	if len(lines) < len(g.UUIDs) {
		return g, fmt.Errorf("%s: data_gen_id: %q", n.Label, text)
	}
	for i := range g.UUIDs {
		_, hex, _ := strings.Cut(lines[i], "0x")
		if g.UUIDs[i], err = strconv.ParseUint(hex, 16, 64); err != nil {
			return g, err
		}
	}
	return g, nil
}

// flags9 are the flags at the end of a line of get-gi, in its order, by v08's names.
var flags9 = []string{"consistent", "uptodate", "primary", "crashed", "", "", "", "connected", "outdated", "", "fullsync", ""}

func (kernel9) flags(n *Node) ([]string, error) {
	o, err := n.Exec(30*time.Second, "", drbdsetup, "get-gi", n.Name, strconv.Itoa(n.peer.ID), strconv.Itoa(n.Volume))
	if err == nil && o.Status != 0 {
		err = errNoDisk
	}
	if err != nil {
		return nil, err
	}
	g, err := parseGeneration(strings.TrimSpace(o.Stdout), flags9)
	return g.Flags, err
}
