package machine

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// portTimeout is how long a peer may take to answer.
const portTimeout = 3 * time.Second

// PeerPort tries the address of a peer from our own address; both are host:port. It sends nothing.
// what names the peer and the resource.
func PeerPort(what, own, peer string) Finding {
	f := Finding{Check: "ports"}
	ownHost, _, _ := net.SplitHostPort(own)
	_, port, _ := net.SplitHostPort(peer)
	from, err := net.ResolveTCPAddr("tcp", net.JoinHostPort(ownHost, "0"))
	if err == nil {
		var c net.Conn
		if c, err = (&net.Dialer{LocalAddr: from, Timeout: portTimeout}).Dial("tcp", peer); err == nil {
			_ = c.Close() // Nothing was written.
		}
	}
	switch {
	case err == nil:
		return Fine("ports", "%s listens at %s.", what, peer)
	case errors.Is(err, unix.ECONNREFUSED):
		return Fine("ports", "%s answers at %s, and nothing listens there yet. If the resource is up there, a firewall rejects the port.", what, peer)
	case errors.Is(err, unix.EADDRNOTAVAIL):
		f.Problem, f.Fatal = fmt.Sprintf("The connection to %s begins at %s, and this machine does not have that address.", what, ownHost), true
		f.Remedy = "Correct 'address' in the configuration, or bring the interface up. 'ip address' lists the addresses."
	default:
		f.Problem = fmt.Sprintf("%s cannot be reached at %s: %v.", what, peer, err)
		if os.IsTimeout(err) {
			f.Problem = fmt.Sprintf("%s does not answer at %s within %v.", what, peer, portTimeout)
		}
		f.Remedy = fmt.Sprintf("Check that the peer is running and has that address, and open TCP port %s in the firewalls of both nodes.", port)
	}
	return f
}

// OwnPort checks that the daemon could listen at host:port for a resource that is not up.
func OwnPort(resource, own string) Finding {
	l, err := net.Listen("tcp", own)
	if errors.Is(err, unix.EADDRINUSE) {
		return Finding{Check: "ports", Fatal: true, Problem: fmt.Sprintf("%s is not up, and something else listens at its address %s.", resource, own),
			Remedy: "Find that program with 'ss -ltnp', or give the resource another port on all nodes."}
	}
	if err == nil { // PeerPort reports an address that the machine does not have.
		_ = l.Close()
	}
	return Fine("ports", "Nothing else listens at %s.", own)
}
