package genl

import (
	"cmp"
	"strconv"

	"github.com/urbd/urbd/transport/keyring"
)

// parseKey takes a key of the kernel by its serial number or, as drbdsetup, by its description.
func (op *Option) parseKey(text string) (int32, error) {
	if n, err := strconv.ParseInt(cmp.Or(text, "0"), 10, 32); err == nil {
		return int32(n), nil
	}
	if op.Name == "tls-keyring" {
		return keyring.Find("keyring", text)
	}
	return keyring.Find("user", text)
}

func describeKey(serial int64) string { return keyring.Describe(int32(serial)) }
