package apply

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/nodeset"
)

// This file adds 'require-encryption yes' to the files. A node with that option rejects kernel DRBD.

// shouldRequireEncryption reports whether the files get that option, unless they already configure encryption. It is
// added when it cannot lock any node out, and to the remaining files if an interrupted run has written it to some.
func (c *change) shouldRequireEncryption() bool {
	requiresEncryption := func(p *nodeset.Node) bool { return p.Definition != nil && p.Definition.RequiresEncryption }
	isInClear := func(k control.Connection) bool { return k.Info.State == genl.Connected && !k.Stats.Encrypted }
	isUnfit := func(p *nodeset.Node) bool {
		return p.State != nil && slices.ContainsFunc(p.State.Connections, isInClear)
	}
	reached := c.Reached()
	return !c.byFile() && slices.ContainsFunc(reached, requiresEncryption) || len(reached) == len(c.All) && !slices.ContainsFunc(reached, isUnfit)
}

// fileOf returns the file of p from which the files of the stages are made.
func (c *change) fileOf(p *nodeset.Node) (confedit.File, error) {
	file := confedit.File{Text: string(p.Text), Resource: c.Resource}
	if p.Definition.SetsEncryption || !c.shouldRequireEncryption() {
		return file, nil
	}
	c.addsRequireEncryption = true
	file, err := file.WithNetOptions(provision.RequireEncryptionLines)
	if err != nil {
		return file, fmt.Errorf("%s: %s cannot be edited safely: %w.\nWrite 'require-encryption yes;' into the section 'net' of %s by hand, or 'require-encryption no;'", p.NodeName, p.File, err, c.Resource)
	}
	return file, nil
}
