package journal

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// The journal is JSON, which replaces every byte that is not valid UTF-8 by the three bytes of U+FFFD.
// Paths and secrets may hold any bytes, so a record keeps such texts a second time, in base64.

// freeText is an option in a record whose value an administrator chooses freely.
type freeText struct {
	value *string
	most  int // How many bytes its netlink attribute holds.
}

// texts returns the free texts of a record, under the keys that Record.Raw uses.
func (k *Record) texts() map[string]freeText {
	all := map[string]freeText{}
	for _, v := range k.Volumes {
		if v.Disk != nil {
			all[fmt.Sprintf("volume %d disk", v.Number)] = freeText{&v.Disk.BackingDev, 127}
			all[fmt.Sprintf("volume %d meta-disk", v.Number)] = freeText{&v.Disk.MetaDev, 127}
		}
		if d := v.LeftBehind; d != nil {
			all[fmt.Sprintf("volume %d disk left behind", v.Number)] = freeText{&d.BackingDev, 127}
			all[fmt.Sprintf("volume %d meta-disk left behind", v.Number)] = freeText{&d.MetaDev, 127}
		}
	}
	for i := range k.Conns {
		c := &k.Conns[i]
		all[fmt.Sprintf("peer %d name", c.Peer)] = freeText{&c.Net.Name, 63}
		all[fmt.Sprintf("peer %d shared-secret", c.Peer)] = freeText{&c.Net.SharedSecret, 63}
	}
	return all
}

// keepRaw fills k.Raw before the record is written.
func (k *Record) keepRaw() {
	k.Raw = map[string][]byte{}
	for key, t := range k.texts() {
		if !utf8.ValidString(*t.value) {
			k.Raw[key] = []byte(*t.value)
		}
	}
}

// restoreRaw undoes what JSON has replaced. Older versions kept no second copy; their texts may
// have grown, and are cut to what the tools can read.
func (k *Record) restoreRaw() {
	for key, t := range k.texts() {
		if raw, ok := k.Raw[key]; ok {
			*t.value = string(raw)
		} else if len(*t.value) > t.most {
			*t.value = strings.ToValidUTF8((*t.value)[:t.most], "")
		}
	}
}
