package kube

import (
	"slices"

	core "k8s.io/api/core/v1"
	"k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"
)

// canRun is the only place that decides whether a pod can start on a node, by taints, selectors and readiness. It knows
// nothing of resource requests and of other pods.
func canRun(p *core.Pod, n *core.Node) bool {
	taints := n.Spec.Taints
	if n.Spec.Unschedulable { // Its taint comes a moment later.
		taints = append(slices.Clip(taints), core.Taint{Key: core.TaintNodeUnschedulable, Effect: core.TaintEffectNoSchedule})
	}
	forbids := func(t *core.Taint) bool { return t.Effect != core.TaintEffectPreferNoSchedule }
	_, isBarred := corev1.FindMatchingUntoleratedTaint(klog.Background(), taints, p.Spec.Tolerations, forbids, true)
	isSelected, _ := nodeaffinity.GetRequiredNodeAffinity(p).Match(n) // A wrong term selects nothing, also for the scheduler.
	return isReady(n) && !isBarred && isSelected
}

func isReady(n *core.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c core.NodeCondition) bool { return c.Type == core.NodeReady && c.Status == core.ConditionTrue })
}

// isCordoned also knows the taints that the Cluster Autoscaler and Karpenter set in place of a cordon.
func isCordoned(n *core.Node) bool {
	isDoom := func(t core.Taint) bool {
		return t.Key == "ToBeDeletedByClusterAutoscaler" || t.Key == "karpenter.sh/disrupted"
	}
	return n.Spec.Unschedulable || n.DeletionTimestamp != nil || slices.ContainsFunc(n.Spec.Taints, isDoom)
}
