package kube

import (
	"context"
	"errors"
	"maps"
	"slices"

	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/internal/jsonform"
)

// This file makes the guards, pods that do nothing and only block the drain of a node that a volume needs.
// decide.Guards says which class each guard shall have. One PodDisruptionBudget covers the classes Needed and Late, and
// allows no eviction. Another covers the class Spare, and allows one. Guards and budgets are changed in an order that
// never allows an additional eviction in between.

const (
	guardClassLabel = "urbd.github.io/guard" // Its value is a decide.GuardClass.
	whyAnnotation   = "urbd.github.io/why"
)

// Guard reads the guards, and changes them to what plan returns. The chart's PodTemplate owns the guards and their
// budgets, so they are deleted with it.
func (c *Cluster) Guard(ctx context.Context, plan func(has map[string]decide.Guard) map[string]decide.Guard) error {
	if c.GuardTemplate == "" {
		return nil
	}
	template := &core.PodTemplate{}
	if err := c.core.Get().Namespace(c.namespace).Resource("podtemplates").Name(c.GuardTemplate).Do(ctx).Into(template); err != nil {
		return err
	}
	pods, has, err := c.readGuards(ctx)
	if err != nil {
		return err
	}
	wanted, spare := plan(has), 0
	// A budget whose minAvailable equals its number of guards allows no eviction. A higher value would raise alerts in
	// monitoring. So the value is raised before a guard joins the budget, and lowered in the call after the one in
	// which a guard has left.
	held := map[string]bool{}
	for _, guards := range []map[string]decide.Guard{has, wanted} {
		for node, g := range guards {
			if g.Class != decide.Spare {
				held[node] = true
			}
		}
	}
	if err := c.setBudget(ctx, template, len(held), decide.Needed, decide.Late); err != nil {
		return err
	}
	// Guards leave the budget of Spare before its minAvailable is lowered, and join it after that has been raised. The
	// other order would allow a second eviction for a moment.
	var isUnsafe bool
	var errs []error
	for node, p := range pods {
		if wanted[node].Class != decide.Spare {
			err := c.changeGuard(ctx, template, p, wanted[node])
			errs, isUnsafe = append(errs, err), isUnsafe || err != nil
		}
	}
	for node, g := range wanted {
		if pods[node] == nil {
			errs = append(errs, c.addGuard(ctx, template, node, g))
		} else if g.Class == decide.Spare {
			spare++
		}
	}
	if isUnsafe {
		return errors.Join(errs...)
	}
	if err := c.setBudget(ctx, template, max(spare-1, 0), decide.Spare); err != nil {
		return errors.Join(append(errs, err)...)
	}
	for node, p := range pods {
		if wanted[node].Class == decide.Spare {
			errs = append(errs, c.changeGuard(ctx, template, p, wanted[node]))
		}
	}
	return errors.Join(errs...)
}

// readGuards asks the API server itself, because a cache may not know of an eviction yet. It deletes the guards that have ended.
func (c *Cluster) readGuards(ctx context.Context) (pods map[string]*core.Pod, has map[string]decide.Guard, err error) {
	var list core.PodList
	err = c.core.Get().Namespace(c.namespace).Resource("pods").Param("labelSelector", guardClassLabel).Do(ctx).Into(&list)
	pods, has = map[string]*core.Pod{}, map[string]decide.Guard{}
	for i := range list.Items {
		switch p := &list.Items[i]; {
		case p.DeletionTimestamp != nil:
		case p.Status.Phase == core.PodSucceeded || p.Status.Phase == core.PodFailed || pods[p.Spec.NodeName] != nil:
			err = errors.Join(err, c.deleteGuard(ctx, p))
		default:
			isReady := slices.ContainsFunc(p.Status.Conditions, func(c core.PodCondition) bool { return c.Type == core.PodReady && c.Status == core.ConditionTrue })
			pods[p.Spec.NodeName], has[p.Spec.NodeName] = p, decide.Guard{Class: decide.GuardClass(p.Labels[guardClassLabel]), IsReady: isReady}
		}
	}
	return pods, has, err
}

// guardedBy returns NAMESPACE/NODE for a guard that runs. The API server evicts a pending pod without a look at its budget.
func guardedBy(p *core.Pod) []string {
	if p.Labels[guardClassLabel] == "" || p.Status.Phase != core.PodRunning || p.DeletionTimestamp != nil {
		return nil
	}
	return []string{p.Namespace + "/" + p.Spec.NodeName}
}

func (c *Cluster) deleteGuard(ctx context.Context, p *core.Pod) error {
	return c.DeletePod(ctx, controller.Pod{Namespace: p.Namespace, Name: p.Name, UID: string(p.UID)})
}

// ownedBy also keeps "kubectl drain" from asking for --force.
func ownedBy(t *core.PodTemplate) []meta.OwnerReference {
	return []meta.OwnerReference{{APIVersion: "v1", Kind: "PodTemplate", Name: t.Name, UID: t.UID, Controller: new(true)}}
}

func (c *Cluster) addGuard(ctx context.Context, t *core.PodTemplate, node string, g decide.Guard) error {
	p := &core.Pod{GenerateName: t.Name + "-", Labels: map[string]string{guardClassLabel: string(g.Class)}, Annotations: map[string]string{whyAnnotation: g.Why},
		OwnerReferences: ownedBy(t), Spec: t.Template.Spec}
	maps.Copy(p.Labels, t.Template.Labels)
	maps.Copy(p.Annotations, t.Template.Annotations)
	p.Spec.NodeName = node
	return c.core.Post().Namespace(c.namespace).Resource("pods").Body(p).Do(ctx).Error()
}

// changeGuard gives a guard's pod the class g, or deletes the pod if g is the zero value. After an upgrade it patches
// the image in place, so that the node is never unguarded.
func (c *Cluster) changeGuard(ctx context.Context, t *core.PodTemplate, p *core.Pod, g decide.Guard) error {
	container := t.Template.Spec.Containers[0]
	if g.Class == "" {
		return c.deleteGuard(ctx, p)
	} else if p.Labels[guardClassLabel] == string(g.Class) && p.Annotations[whyAnnotation] == g.Why && p.Spec.Containers[0].Image == container.Image {
		return nil
	}
	patch, err := jsonform.Marshal(map[string]any{
		"metadata": map[string]any{"labels": map[string]any{guardClassLabel: g.Class}, "annotations": map[string]any{whyAnnotation: g.Why}},
		"spec":     map[string]any{"containers": []any{map[string]any{"name": container.Name, "image": container.Image}}}})
	if err != nil {
		return err
	}
	return c.core.Patch(types.StrategicMergePatchType).Namespace(c.namespace).Resource("pods").Name(p.Name).Body(patch).Do(ctx).Error()
}

// setBudget makes the disruption budget that keeps at least so many of the guards of some classes.
func (c *Cluster) setBudget(ctx context.Context, t *core.PodTemplate, least int, classes ...decide.GuardClass) error {
	b := &policy.PodDisruptionBudget{Name: t.Name + "-" + string(classes[0]), OwnerReferences: ownedBy(t)}
	if err := c.budgets.Get().Namespace(c.namespace).Resource("poddisruptionbudgets").Name(b.Name).Do(ctx).Into(b); unlessGone(err) != nil {
		return err
	}
	if b.Spec.MinAvailable != nil && b.Spec.MinAvailable.IntValue() == least {
		return nil
	}
	selected := meta.LabelSelectorRequirement{Key: guardClassLabel, Operator: meta.LabelSelectorOpIn}
	for _, h := range classes {
		selected.Values = append(selected.Values, string(h))
	}
	b.Spec = policy.PodDisruptionBudgetSpec{MinAvailable: new(intstr.FromInt32(int32(least))), Selector: &meta.LabelSelector{MatchExpressions: []meta.LabelSelectorRequirement{selected}}}
	q := c.budgets.Post()
	if b.ResourceVersion != "" {
		q = c.budgets.Put().Name(b.Name)
	}
	return q.Namespace(c.namespace).Resource("poddisruptionbudgets").Body(b).Do(ctx).Error()
}
