package kube

import (
	"context"
	"fmt"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/jsonform"
)

// This file stores each volume's archive, the list of its snapshots and the state of its backups, in a Secret.

const (
	archiveLabel  = "urbd.github.io/archive" // Its value is the volume's id.
	archiveKey    = "archive"
	archivePrefix = "archive-" // The volume's id follows.
)

func archiveOf(s *core.Secret) (*volume.Archive, error) {
	a := &volume.Archive{Version: s.ResourceVersion}
	if jsonform.Unmarshal(s.Data[archiveKey], a) != nil || a.Check() != nil || s.Name != archivePrefix+a.Volume {
		return nil, fmt.Errorf("the Secret %s is damaged. Delete it: the snapshots that are ready stay usable", s.Name)
	}
	return a, nil
}

// Archives returns the cached archives, without those whose Secrets are damaged.
func (c *Cluster) Archives() (all []*volume.Archive) {
	for _, object := range c.archives.List() {
		if a, err := archiveOf(object.(*core.Secret)); err == nil {
			all = append(all, a)
		}
	}
	return all
}

// ReadArchive returns an empty archive for a volume that has none.
func (c *Cluster) ReadArchive(ctx context.Context, id string) (*volume.Archive, error) {
	s := &core.Secret{}
	if err := c.core.Get().Namespace(c.namespace).Resource("secrets").Name(archivePrefix + id).Do(ctx).Into(s); err != nil {
		return &volume.Archive{Volume: id}, unlessGone(err)
	}
	return archiveOf(s)
}

// StoreArchive makes a Secret, or replaces the one with the archive's Version.
func (c *Cluster) StoreArchive(ctx context.Context, a *volume.Archive) error {
	text, err := jsonform.Marshal(a)
	if err != nil {
		return err
	}
	return c.writeSecret(ctx, &core.Secret{Name: archivePrefix + a.Volume, Labels: map[string]string{archiveLabel: a.Volume}, ResourceVersion: a.Version,
		Data: map[string][]byte{archiveKey: text}})
}

// ForgetArchive deletes the Secret of an archive, unless that has changed.
func (c *Cluster) ForgetArchive(ctx context.Context, a *volume.Archive) error {
	how := meta.NewRVDeletionPrecondition(a.Version)
	return unlessGone(c.core.Delete().Namespace(c.namespace).Resource("secrets").Name(archivePrefix + a.Volume).Body(how).Do(ctx).Error())
}

// ReadSecret returns the keys of a Secret that an administrator has made.
func (c *Cluster) ReadSecret(ctx context.Context, name string) (map[string][]byte, error) {
	s := &core.Secret{}
	err := c.core.Get().Namespace(c.namespace).Resource("secrets").Name(name).Do(ctx).Into(s)
	return s.Data, err
}

// HasNamespace reports whether a namespace exists.
func (c *Cluster) HasNamespace(ctx context.Context, name string) (bool, error) {
	err := c.core.Get().Resource("namespaces").Name(name).Do(ctx).Into(&core.Namespace{})
	return err == nil, unlessGone(err)
}
