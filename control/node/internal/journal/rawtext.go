package journal

import (
	"fmt"
	"unicode/utf8"
)

// The journal is JSON, which replaces every byte that is not valid UTF-8 by the three bytes of U+FFFD.
// Paths and secrets may hold any bytes, so a record keeps such texts a second time, in base64.

// texts returns the options of a record whose values an administrator chooses freely, under the keys that Record.Raw uses.
func (k *Record) texts() map[string]*string {
	all := map[string]*string{}
	for _, v := range k.Volumes {
		if v.Disk != nil {
			all[fmt.Sprintf("volume %d disk", v.Number)] = &v.Disk.BackingDev
			all[fmt.Sprintf("volume %d meta-disk", v.Number)] = &v.Disk.MetaDev
		}
		if d := v.HungDisk; d != nil {
			all[fmt.Sprintf("volume %d disk left behind", v.Number)] = &d.BackingDev
			all[fmt.Sprintf("volume %d meta-disk left behind", v.Number)] = &d.MetaDev
		}
	}
	for i := range k.Conns {
		c := &k.Conns[i]
		all[fmt.Sprintf("peer %d name", c.Peer)] = &c.Net.Name
		all[fmt.Sprintf("peer %d shared-secret", c.Peer)] = &c.Net.SharedSecret
	}
	return all
}

// keepRaw fills k.Raw before the record is written.
func (k *Record) keepRaw() {
	k.Raw = map[string][]byte{}
	for key, t := range k.texts() {
		if !utf8.ValidString(*t) {
			k.Raw[key] = []byte(*t)
		}
	}
}

// restoreRaw undoes what JSON has replaced.
func (k *Record) restoreRaw() {
	for key, t := range k.texts() {
		if raw, ok := k.Raw[key]; ok {
			*t = string(raw)
		}
	}
}
