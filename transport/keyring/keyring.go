// Package keyring finds and reads keys that the kernel keeps. Configurations name a key by its
// description, messages by its serial number.
package keyring

import (
	"fmt"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// Find looks for a key of a kind, "user" or "keyring", below the keyrings of session and user.
func Find(kind, description string) (int32, error) {
	defer possess(0)()
	serial, err := unix.KeyctlSearch(unix.KEY_SPEC_SESSION_KEYRING, kind, description, 0)
	if err != nil {
		serial, err = unix.KeyctlSearch(unix.KEY_SPEC_USER_KEYRING, kind, description, 0)
	}
	if err != nil {
		return 0, fmt.Errorf("look for the key '%s' of type %s: %w. Add it below @u with keyctl", description, kind, err)
	}
	return int32(serial), nil
}

// Describe returns the description of a key, or its number where that is not to be had.
func Describe(serial int32) string {
	if serial > 0 {
		text, _ := unix.KeyctlString(unix.KEYCTL_DESCRIBE, int(serial))
		if f := strings.SplitN(text, ";", 5); len(f) == 5 { // type, owner, group, rights
			return f[4]
		}
	}
	return fmt.Sprint(serial)
}

// Read returns what a key of type user holds. ring is the keyring that has it, or 0.
func Read(ring, serial int32) ([]byte, error) {
	defer possess(ring)()
	b := make([]byte, 1<<15) // none is larger
	n, err := unix.KeyctlBuffer(unix.KEYCTL_READ, int(serial), b, 0)
	if err != nil {
		return nil, fmt.Errorf("read the key %s: %w. It has to be below root's @u, or in a tls-keyring that root may link", Describe(serial), err)
	}
	return b[:min(n, len(b))], nil
}

// possess gives the caller the rights of a possessor below the user's keyring and below ring, because a service has
// neither in its session. A failure shows when a key is used.
func possess(ring int32) (end func()) {
	runtime.LockOSThread()
	for _, r := range []int{unix.KEY_SPEC_USER_KEYRING, int(ring)} {
		_, _ = unix.KeyctlInt(unix.KEYCTL_LINK, r, unix.KEY_SPEC_THREAD_KEYRING, 0, 0)
	}
	return func() {
		_, _ = unix.KeyctlInt(unix.KEYCTL_CLEAR, unix.KEY_SPEC_THREAD_KEYRING, 0, 0, 0)
		runtime.UnlockOSThread()
	}
}
