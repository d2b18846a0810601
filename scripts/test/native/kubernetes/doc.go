// Package kubernetes has tests on a real kube-apiserver and etcd, without a kubelet. helm and the API server validate
// the chart in scripts/dist/chart ("make long JOB=chart-test"). The tests have the build tag "ecosystem".
package kubernetes
