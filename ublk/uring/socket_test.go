package uring

import (
	"bytes"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

func socketpair(t testing.TB) (a, b int) {
	t.Helper()
	p, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(p[0]); unix.Close(p[1]) })
	return p[0], p[1]
}

func TestSendRecv(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	a, b := socketpair(t)
	mem := newMem(t, 1<<16, MemOptions{})
	head, body, in := mem.Carve(8, 8), mem.Carve(512, 8), mem.Carve(520, 8)
	copy(head, "header: ")
	copy(body, bytes.Repeat([]byte("payload "), 64))
	iov := CarveSlice[unix.Iovec](mem, 2)
	iov[0].Base, iov[1].Base = &head[0], &body[0]
	iov[0].SetLen(len(head))
	iov[1].SetLen(len(body))
	msg := Carve[unix.Msghdr](mem)
	msg.Iov = &iov[0]
	msg.SetIovlen(2)
	r.SQE().Recv(b, in, unix.MSG_WAITALL).SetToken(h.token(1, 0))
	r.SQE().SendMsg(a, msg, unix.MSG_WAITALL|unix.MSG_NOSIGNAL).SetToken(h.token(2, 0))
	for _, c := range await(t, r, h, 2) {
		if c.res != 520 {
			t.Errorf("%v = %d", c.t, c.res)
		}
	}
	if !bytes.Equal(in, append(bytes.Clone(head), body...)) {
		t.Errorf("received %q", in)
	}
	h.got = nil
	r.SQE().Send(a, head, unix.MSG_NOSIGNAL).SetToken(h.token(2, 1))
	await(t, r, h, 1)
	if err := unix.Shutdown(a, unix.SHUT_WR); err != nil {
		t.Fatal(err)
	}
	h.got = nil
	r.SQE().Recv(b, in, unix.MSG_WAITALL).SetToken(h.token(1, 1))
	if c := await(t, r, h, 1)[0]; c.res != 8 {
		t.Errorf("receive before the end = %d", c.res)
	}
	r.SQE().Recv(b, in, unix.MSG_WAITALL).SetToken(h.token(1, 2))
	if c := await(t, r, h, 2)[1]; c.res != 0 {
		t.Errorf("receive at the end = %d", c.res)
	}
}

func TestConnect(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	l, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(l)
	if err := unix.Bind(l, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	if err := unix.Listen(l, 8); err != nil {
		t.Fatal(err)
	}
	name, err := unix.Getsockname(l)
	if err != nil {
		t.Fatal(err)
	}
	sa := Carve[unix.RawSockaddrInet4](newMem(t, 4096, MemOptions{}))
	port := name.(*unix.SockaddrInet4).Port
	sa.Family, sa.Addr = unix.AF_INET, [4]byte{127, 0, 0, 1}
	sa.Port = uint16(port>>8) | uint16(port)<<8
	c, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(c)
	r.SQE().Connect(c, unsafe.Pointer(sa), unix.SizeofSockaddrInet4).SetToken(h.token(2, 0))
	if g := await(t, r, h, 1)[0]; g.res != 0 {
		t.Fatalf("connect = %d", g.res)
	}
	accepted, _, err := unix.Accept4(l, unix.SOCK_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	unix.Close(accepted)
}
