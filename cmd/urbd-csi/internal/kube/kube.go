// Package kube is the controller's way to the API server. It builds its clients from package rest, because the typed ones
// bring the types of every API group with them.
package kube

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/jsonform"
)

const (
	// failOverAnnotation, with the value "false", keeps a pod from being deleted.
	failOverAnnotation = "urbd.github.io/fail-over"

	// evacuateAnnotation, with the value "true", has all volumes leave a Node.
	evacuateAnnotation = "urbd.github.io/evacuate"

	byClaim = "claim"
	byGuard = "guard"
)

// A Cluster implements controller.Cluster with the API server and informer caches.
type Cluster struct {
	namespace             string
	core, leases, budgets *rest.RESTClient
	// GuardTemplate names the PodTemplate of the guards, the pods that block a drain (guards.go). If it is empty, there
	// are no guards.
	GuardTemplate string

	nodes, pods, volumes, secrets, archives cache.Indexer
}

var podIndexers = cache.Indexers{
	byClaim: func(o any) ([]string, error) { return claimsOf(o.(*core.Pod)), nil },
	byGuard: func(o any) ([]string, error) { return guardedBy(o.(*core.Pod)), nil },
}

// newCluster makes the clients, and no caches.
func newCluster(config *rest.Config, namespace string) (*Cluster, error) {
	scheme := runtime.NewScheme()
	if err := errors.Join(core.AddToScheme(scheme), coordination.AddToScheme(scheme), policy.AddToScheme(scheme)); err != nil {
		return nil, err
	}
	client := func(path string, version schema.GroupVersion) (*rest.RESTClient, error) {
		own := rest.CopyConfig(config)
		own.APIPath, own.GroupVersion, own.NegotiatedSerializer = path, &version, serializer.NewCodecFactory(scheme).WithoutConversion()
		own.UserAgent, own.QPS, own.Burst = "urbd-csi", 100, 200
		return rest.RESTClientFor(own)
	}
	c := &Cluster{namespace: namespace}
	var err error
	if c.core, err = client("/api", core.SchemeGroupVersion); err != nil {
		return nil, err
	}
	if c.budgets, err = client("/apis", policy.SchemeGroupVersion); err != nil {
		return nil, err
	}
	c.leases, err = client("/apis", coordination.SchemeGroupVersion)
	return c, err
}

// Connect returns when the caches are filled. They follow the API server until ctx ends.
func Connect(ctx context.Context, config *rest.Config, namespace string) (*Cluster, error) {
	c, err := newCluster(config, namespace)
	if err != nil {
		return nil, err
	}
	var filled []cache.InformerSynced
	follow := func(resource, namespace, selector string, kind runtime.Object, indexers cache.Indexers) cache.Indexer {
		source := cache.NewFilteredListWatchFromClient(c.core, resource, namespace, func(o *meta.ListOptions) { o.LabelSelector = selector })
		informer := cache.NewSharedIndexInformer(source, kind, 0, indexers)
		_ = informer.SetTransform(slim) // It fails only for an informer that runs.
		go informer.RunWithContext(ctx)
		filled = append(filled, informer.HasSynced)
		return informer.GetIndexer()
	}
	c.nodes = follow("nodes", "", "", &core.Node{}, nil)
	c.volumes = follow("persistentvolumes", "", "", &core.PersistentVolume{}, nil)
	c.secrets = follow("secrets", namespace, secretLabel, &core.Secret{}, nil)
	c.archives = follow("secrets", namespace, archiveLabel, &core.Secret{}, nil)
	c.pods = follow("pods", "", "", &core.Pod{}, podIndexers)
	if !cache.WaitForCacheSync(ctx.Done(), filled...) {
		return nil, fmt.Errorf("the API server has not listed the nodes, pods, volumes and secrets: %w", context.Cause(ctx))
	}
	return c, nil
}

// slim drops the fields that the controller does not read from an object, to keep the caches small.
func slim(object any) (any, error) {
	switch o := object.(type) {
	case *core.Node:
		conditions := slices.DeleteFunc(o.Status.Conditions, func(c core.NodeCondition) bool { return c.Type != core.NodeReady })
		o.ManagedFields, o.Status = nil, core.NodeStatus{Addresses: o.Status.Addresses, Conditions: conditions}
		maps.DeleteFunc(o.Annotations, func(key, _ string) bool { return key != evacuateAnnotation })
	case *core.Pod:
		conditions := slices.DeleteFunc(o.Status.Conditions, func(c core.PodCondition) bool { return c.Reason != core.PodReasonUnschedulable })
		o.ManagedFields, o.Status = nil, core.PodStatus{Phase: o.Status.Phase, Conditions: conditions}
		if o.Labels[guardClassLabel] == "" {
			o.Labels = nil
		}
		maps.DeleteFunc(o.Annotations, func(key, _ string) bool { return key != failOverAnnotation })
		slimmed := core.PodSpec{NodeName: o.Spec.NodeName, Volumes: slices.DeleteFunc(o.Spec.Volumes, func(v core.Volume) bool { return claimOf(o, v) == "" })}
		if len(slimmed.Volumes) > 0 {
			slimmed.Tolerations, slimmed.NodeSelector, slimmed.Affinity = o.Spec.Tolerations, o.Spec.NodeSelector, o.Spec.Affinity
		}
		o.Spec = slimmed
	}
	return object, nil
}

// claimOf returns NAMESPACE/NAME of the claim behind a pod's volume, or "".
func claimOf(p *core.Pod, v core.Volume) string {
	switch {
	case v.PersistentVolumeClaim != nil:
		return p.Namespace + "/" + v.PersistentVolumeClaim.ClaimName
	case v.Ephemeral != nil:
		return p.Namespace + "/" + p.Name + "-" + v.Name
	}
	return ""
}

func claimsOf(p *core.Pod) (claims []string) {
	for _, v := range p.Spec.Volumes {
		if claim := claimOf(p, v); claim != "" && p.Status.Phase != core.PodSucceeded && p.Status.Phase != core.PodFailed {
			claims = append(claims, claim)
		}
	}
	return claims
}

// Nodes returns all nodes.
func (c *Cluster) Nodes() (all []decide.Node) {
	for _, object := range c.nodes.List() {
		o := object.(*core.Node)
		n := decide.Node{Name: o.Name, Topology: o.Labels[volume.NodeLabel], Zone: o.Labels[core.LabelTopologyZone], IsCordoned: isCordoned(o),
			IsDown: !isReady(o), IsEvacuated: o.Annotations[evacuateAnnotation] == "true", IsClosed: !canRun(&core.Pod{}, o)}
		guards, _ := c.pods.IndexKeys(byGuard, c.namespace+"/"+o.Name) // The index exists.
		n.LacksGuard = len(guards) == 0
		for _, kind := range []core.NodeAddressType{core.NodeInternalIP, core.NodeExternalIP} {
			for _, a := range o.Status.Addresses {
				if a.Type == kind && !n.Address.IsValid() {
					n.Address, _ = netip.ParseAddr(a.Address) // Without an address, its agent counts as silent.
				}
			}
		}
		for key := range o.Labels {
			if id, isOurs := strings.CutPrefix(key, volume.LabelPrefix); isOurs {
				n.Labels = append(n.Labels, id)
			}
		}
		all = append(all, n)
	}
	return all
}

// Claims returns the claims of the driver's PersistentVolumes.
func (c *Cluster) Claims() map[string]controller.Claim {
	all := map[string]controller.Claim{}
	for _, object := range c.volumes.List() {
		switch spec := &object.(*core.PersistentVolume).Spec; {
		case spec.CSI == nil || spec.CSI.Driver != volume.Driver || all[spec.CSI.VolumeHandle].Name != "":
		case spec.ClaimRef == nil || object.(*core.PersistentVolume).Status.Phase == core.VolumeReleased: // Another claim may have that name now.
			all[spec.CSI.VolumeHandle] = controller.Claim{}
		default:
			claim := controller.Claim{Namespace: spec.ClaimRef.Namespace, Name: spec.ClaimRef.Name, UID: string(spec.ClaimRef.UID), Class: spec.StorageClassName}
			if len(spec.AccessModes) > 0 {
				claim.AccessMode = string(spec.AccessModes[0])
			}
			all[spec.CSI.VolumeHandle] = claim
		}
	}
	return all
}

// Pods returns the pods of a claim.
func (c *Cluster) Pods(claim string) (all []controller.Pod) {
	found, _ := c.pods.ByIndex(byClaim, claim) // The index exists.
	for _, object := range found {
		p := object.(*core.Pod)
		canRunOn := func(node string) bool {
			n, exists, _ := c.nodes.GetByKey(node) // A cache has no errors.
			return exists && canRun(p, n.(*core.Node))
		}
		// No pod is deleted for the sake of an ephemeral volume, which would go with it.
		isEphemeral := slices.ContainsFunc(p.Spec.Volumes, func(v core.Volume) bool { return v.Ephemeral != nil && claimOf(p, v) == claim })
		all = append(all, controller.Pod{Namespace: p.Namespace, Name: p.Name, UID: string(p.UID), Node: p.Spec.NodeName, Claims: claimsOf(p),
			MayMove: meta.GetControllerOf(p) != nil && p.Annotations[failOverAnnotation] != "false" && !isEphemeral,
			IsStuck: p.Spec.NodeName == "" && len(p.Status.Conditions) > 0, CanRun: canRunOn})
	}
	return all
}

func unlessGone(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// Label sets or removes the label of a volume.
func (c *Cluster) Label(ctx context.Context, node, id string, isSet bool) error {
	var value any
	if isSet {
		value = volume.LabelValue
	}
	patch, err := jsonform.Marshal(map[string]any{"metadata": map[string]any{"labels": map[string]any{volume.LabelPrefix + id: value}}})
	if err != nil {
		return err
	}
	return unlessGone(c.core.Patch(types.MergePatchType).Resource("nodes").Name(node).Body(patch).Do(ctx).Error())
}

// DeletePod deletes that very pod at once, and not its successor of the same name.
func (c *Cluster) DeletePod(ctx context.Context, p controller.Pod) error {
	how := meta.NewDeleteOptions(0)
	how.Preconditions = meta.NewUIDPreconditions(p.UID)
	err := c.core.Delete().Namespace(p.Namespace).Resource("pods").Name(p.Name).Body(how).Do(ctx).Error()
	if apierrors.IsConflict(err) {
		return nil
	}
	return unlessGone(err)
}

// EvictPod ends that very pod as a drain does.
func (c *Cluster) EvictPod(ctx context.Context, p controller.Pod) error {
	body, err := jsonform.Marshal(map[string]any{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": map[string]string{"name": p.Name},
		"deleteOptions": map[string]any{"preconditions": map[string]string{"uid": p.UID}}})
	if err != nil {
		return err
	}
	q := c.core.Post().Namespace(p.Namespace).Resource("pods").Name(p.Name).SubResource("eviction").SetHeader("Content-Type", runtime.ContentTypeJSON)
	if err = q.MaxRetries(0).Body(body).Do(ctx).Error(); apierrors.IsConflict(err) {
		return nil
	}
	return unlessGone(err)
}

// Tell adds an event to a claim.
func (c *Cluster) Tell(ctx context.Context, claim controller.Claim, e controller.Event) error {
	now := meta.Now()
	event := &core.Event{GenerateName: "urbd-csi-", Type: core.EventTypeNormal, Reason: e.Reason, Message: e.Message,
		InvolvedObject: core.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: claim.Namespace, Name: claim.Name, UID: types.UID(claim.UID)},
		Source:         core.EventSource{Component: volume.Driver}, FirstTimestamp: now, LastTimestamp: now, Count: 1}
	if e.IsWarning {
		event.Type = core.EventTypeWarning
	}
	return c.core.Post().Namespace(claim.Namespace).Resource("events").Body(event).Do(ctx).Error()
}
