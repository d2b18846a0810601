package kube

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/jsonform"
)

// This file stores each volume's record, its definition (volume.Volume), in a Secret.

const (
	secretLabel  = "urbd.github.io/volume" // Its value is the volume's id.
	secretKey    = "volume"
	secretPrefix = "volume-" // The number follows, so making the Secret reserves it.
)

// volumeOf decodes the Secret of a volume, and returns nil for a Secret with another kind of name. For a damaged Secret
// it returns only the number and perhaps the id, with generation 0, so that any node's record replaces it.
func volumeOf(s *core.Secret) *volume.Volume {
	digits, _ := strings.CutPrefix(s.Name, secretPrefix)
	number, err := strconv.Atoi(digits)
	if err != nil || s.Name != secretPrefix+strconv.Itoa(number) {
		return nil
	}
	v, id := &volume.Volume{}, s.Labels[secretLabel]
	if jsonform.Unmarshal(s.Data[secretKey], v) != nil || v.Check() != nil || v.ID != id || v.Number != number {
		v = (&volume.Volume{Number: number})
		if volume.IsID(id) {
			v.ID = id
		}
	}
	v.Version = s.ResourceVersion
	return v
}

// Volumes returns those with a Secret.
func (c *Cluster) Volumes() (all []*volume.Volume) {
	for _, object := range c.secrets.List() {
		if v := volumeOf(object.(*core.Secret)); v != nil {
			all = append(all, v)
		}
	}
	return all
}

// ReadVolumes reads the Secret of one volume, or with "" those of all.
func (c *Cluster) ReadVolumes(ctx context.Context, id string) (all []*volume.Volume, err error) {
	selector := secretLabel
	if id != "" {
		selector += "=" + id
	}
	var list core.SecretList
	err = c.core.Get().Namespace(c.namespace).Resource("secrets").Param("labelSelector", selector).Do(ctx).Into(&list)
	for i := range list.Items {
		if v := volumeOf(&list.Items[i]); v != nil {
			all = append(all, v)
		}
	}
	return all, err
}

// Store makes a Secret, or replaces the one with the volume's Version.
func (c *Cluster) Store(ctx context.Context, v *volume.Volume) error {
	text, err := jsonform.Marshal(v)
	if err != nil {
		return err
	}
	s := &core.Secret{Name: fmt.Sprint(secretPrefix, v.Number), Labels: map[string]string{secretLabel: v.ID}, ResourceVersion: v.Version,
		Data: map[string][]byte{secretKey: text}}
	if err := c.writeSecret(ctx, s); err != nil {
		return err
	}
	v.Version = s.ResourceVersion
	return nil
}

// writeSecret makes a Secret, or replaces the one with its version.
func (c *Cluster) writeSecret(ctx context.Context, s *core.Secret) error {
	q := c.core.Post()
	if s.ResourceVersion != "" {
		q = c.core.Put().Name(s.Name)
	}
	return q.Namespace(c.namespace).Resource("secrets").Body(s).Do(ctx).Into(s)
}

// Forget deletes the Secret of a volume, unless that has changed.
func (c *Cluster) Forget(ctx context.Context, v *volume.Volume) error {
	how := meta.NewRVDeletionPrecondition(v.Version)
	return unlessGone(c.core.Delete().Namespace(c.namespace).Resource("secrets").Name(fmt.Sprint(secretPrefix, v.Number)).Body(how).Do(ctx).Error())
}
