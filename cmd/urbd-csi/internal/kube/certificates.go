package kube

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"

	core "k8s.io/api/core/v1"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/internal/atomicfile"
)

// agentsPrefix begins the keys under which the controllers' Secret also has the agents' files. One write thus creates
// the certificates of both sides, so two controllers that start at once cannot create halves that do not match.
const agentsPrefix = "agent-"

// Certify makes the Secrets PREFIX-controller and PREFIX-agent unless both exist, and copies the controller's files into dir.
func (c *Cluster) Certify(ctx context.Context, prefix, dir string) error {
	own, agents := &core.Secret{Name: prefix + "-controller"}, &core.Secret{Name: prefix + "-agent"}
	for _, s := range []*core.Secret{own, agents} {
		if err := c.core.Get().Namespace(c.namespace).Resource("secrets").Name(s.Name).Do(ctx).Into(s); unlessGone(err) != nil {
			return err
		}
	}
	if own.Data == nil || agents.Data == nil && own.Data[agentsPrefix+link.KeyFile] == nil {
		var theirs map[string][]byte
		own.Data, theirs = link.NewCertificates()
		for name, text := range theirs {
			own.Data[agentsPrefix+name] = text
		}
		if err := c.writeSecret(ctx, own); err != nil {
			return err
		}
	}
	var errs []error
	theirs := map[string][]byte{}
	for _, name := range []string{link.AuthorityFile, link.CertificateFile, link.KeyFile} {
		theirs[name] = own.Data[agentsPrefix+name]
		if old, _ := os.ReadFile(filepath.Join(dir, name)); !bytes.Equal(old, own.Data[name]) { // A missing file differs.
			errs = append(errs, atomicfile.Write(filepath.Join(dir, name), own.Data[name], 0o600))
		}
	}
	if theirs[link.KeyFile] != nil && !maps.EqualFunc(theirs, agents.Data, bytes.Equal) {
		agents.Data = theirs
		errs = append(errs, c.writeSecret(ctx, agents))
	}
	return errors.Join(errs...)
}
