package link

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
)

// DefaultPort is where a witness listens unless it is told otherwise.
const DefaultPort = "7788"

// Calls stands for the address of a witness that cannot be dialed, and that dials its servers.
const Calls = "calls"

var hostName = pattern.Lazy(`^\w[\w.-]{0,252}$`)

// ParseAddress returns the address of a witness as HOST:PORT, or Calls. The text may leave the port out.
func ParseAddress(text string) (string, error) {
	if text == Calls {
		return text, nil
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"), DefaultPort
	}
	ip, notIP := netip.ParseAddr(host)
	isHost := hostName().MatchString(host) || notIP == nil && (ip.Zone() == "" || hostName().MatchString(ip.Zone()))
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || !isHost {
		return "", fmt.Errorf("%q is no address of a witness. Write it as in far.example.org:7788, 192.0.2.9:7788 or [2001:db8::9]:7788", text)
	}
	return net.JoinHostPort(host, port), nil
}
