package controller

import (
	"context"
	"fmt"
	"net"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	witnesslink "github.com/urbd/urbd/internal/witness/link"
)

// witness returns the witness that volumes with two disks shall have, or nil. The kubelet renews the token's file.
func (c *Controller) witness() (*volume.Witness, error) {
	if c.Witness == "" {
		return nil, nil
	}
	token, err := witnesslink.ReadToken(c.WitnessTokenFile)
	if err != nil {
		return nil, fmt.Errorf("the chart's csi.witness has no usable token: %w", err)
	}
	return &volume.Witness{Address: c.Witness, Site: fmt.Sprint(token.Site())}, nil
}

// wishes returns what holds for the repairs of all volumes.
func (c *Controller) wishes() decide.Wishes {
	witness, err := c.witness()
	c.mu.Lock()
	defer c.mu.Unlock()
	return decide.Wishes{Witness: witness, WitnessAddresses: c.witnessAddresses, KeepsWitness: err != nil}
}

// locateWitness notes the addresses of the witness. The last ones count while its name cannot be resolved.
func (c *Controller) locateWitness(ctx context.Context) {
	host, _, err := net.SplitHostPort(c.Witness)
	if err != nil {
		return // There is no witness.
	}
	ctx, cancel := context.WithTimeout(ctx, reportLimit)
	defer cancel()
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return
	}
	for i := range found {
		found[i] = found[i].Unmap()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.witnessAddresses = found
}

// witnessOptions returns the options with which init or apply give a volume the witness of its record.
func (c *Controller) witnessOptions(v *volume.Volume) []string {
	switch {
	case v.HasWitness():
		return []string{"--witness", v.Witness.Address, "--token-file", c.WitnessTokenFile}
	case v.Witness != nil:
		return []string{"--witness", "none"}
	}
	return nil
}
