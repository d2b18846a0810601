package evict

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// This file asks the kernel which sockets are connected to an NBD server; see sock_diag(7). The process id that the server
// knows is not enough, because a client may have handed its socket on, and the id may be another process's by now.

// These constants are from linux/unix_diag.h.
const (
	showFileAndPeer = 0x2 | 0x4 // UDIAG_SHOW_VFS | UDIAG_SHOW_PEER
	attributeFile   = 1         // UNIX_DIAG_VFS
	attributePeer   = 2         // UNIX_DIAG_PEER
	requestSize     = 24        // struct unix_diag_req
	replySize       = 16        // struct unix_diag_msg
)

// socketFile is struct unix_diag_vfs.
type socketFile struct{ inode, device uint32 }

// clientSockets returns the clients' ends of all connections to some socket files, named as /proc names them in fd.
func clientSockets(paths []string) (clients map[string]bool, err error) {
	files := map[socketFile]bool{}
	for _, path := range paths {
		var s unix.Stat_t
		if unix.Stat(path, &s) == nil {
			files[socketFile{uint32(s.Ino), unix.Major(s.Dev)<<20 | unix.Minor(s.Dev)}] = true
		}
	}
	if len(files) == 0 {
		return nil, nil
	}
	clients = map[string]bool{}
	for _, namespace := range namespaces("net") { // Both ends of a connection belong to the network namespace of the client.
		err = errors.Join(err, inNamespace(namespace, unix.CLONE_NEWNET, func(*os.Root) error { return addClients(clients, files) }))
	}
	return clients, err
}

func addClients(clients map[string]bool, files map[socketFile]bool) error {
	question := make([]byte, requestSize)
	question[0] = unix.AF_UNIX
	binary.NativeEndian.PutUint32(question[4:], 1<<unix.BPF_TCP_ESTABLISHED)
	binary.NativeEndian.PutUint32(question[12:], showFileAndPeer)
	request := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
	request.AddRawData(question)
	replies, err := request.Execute(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY)
	if err != nil {
		return fmt.Errorf("list the Unix sockets, which needs the kernel's module unix_diag: %w", err)
	}
	for _, reply := range replies {
		attributes, err := nl.ParseRouteAttr(reply[replySize:])
		if err != nil {
			return err
		}
		if file, peer := fileAndPeer(attributes); files[file] && peer != 0 {
			clients[fmt.Sprintf("socket:[%d]", peer)] = true
		}
	}
	return nil
}

func fileAndPeer(attributes []syscall.NetlinkRouteAttr) (file socketFile, peer uint32) {
	for _, a := range attributes {
		switch a.Attr.Type {
		case attributeFile:
			file = socketFile{binary.NativeEndian.Uint32(a.Value), binary.NativeEndian.Uint32(a.Value[4:])}
		case attributePeer:
			peer = binary.NativeEndian.Uint32(a.Value)
		}
	}
	return file, peer
}
