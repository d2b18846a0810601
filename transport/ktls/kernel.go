package ktls

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// These constants are from linux/tls.h.
const (
	ulp   = "tls"
	tlsTX = 1
	tlsRX = 2
)

// Available returns an error that says why this kernel cannot encrypt, or nil if it can. If the caller has
// CAP_NET_ADMIN, the probe makes the kernel load its module tls.
func Available() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("ask the kernel for TLS: %w", err)
	}
	defer unix.Close(fd)
	if err := attach(fd); !errors.Is(err, unix.ENOTCONN) {
		return err
	}
	return nil
}

func attach(fd int) error {
	switch err := unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_ULP, ulp); err {
	case nil:
		return nil
	case unix.ENOENT:
		return errors.New("this kernel has no TLS, and nothing is sent in clear: load its module (modprobe tls), or boot one with CONFIG_TLS")
	default:
		return fmt.Errorf("ask the kernel for TLS: %w", err)
	}
}

// Active tells whether the kernel's TLS is on a socket.
func Active(fd int) bool {
	name, err := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_ULP)
	return err == nil && name == ulp
}

// cryptoInfo is struct tls12_crypto_info_* of a direction that has had no record yet.
func (s suite) cryptoInfo(secret []byte) []byte {
	const sequenceLen = 8
	head := binary.NativeEndian.AppendUint16(binary.NativeEndian.AppendUint16(nil, tls.VersionTLS13), s.cipher)
	iv := s.expand(secret, "iv", ivLen)
	return slices.Concat(head, iv[s.salt:], s.expand(secret, "key", s.key), iv[:s.salt], make([]byte, sequenceLen))
}

// install hands a session to the kernel.
func (k *session) install(fd int) error {
	s, ok := suites[k.suite]
	if !ok {
		return fmt.Errorf("the kernel has no %s", tls.CipherSuiteName(k.suite))
	}
	if err := attach(fd); err != nil {
		return err
	}
	err := errors.Join(unix.SetsockoptString(fd, unix.SOL_TLS, tlsTX, string(s.cryptoInfo(k.send))),
		unix.SetsockoptString(fd, unix.SOL_TLS, tlsRX, string(s.cryptoInfo(k.receive))))
	if err != nil {
		return fmt.Errorf("give the kernel keys for %s (is the module of that cipher there?): %w", tls.CipherSuiteName(k.suite), err)
	}
	return nil
}
