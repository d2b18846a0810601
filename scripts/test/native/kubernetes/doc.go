// Package kubernetes has tests on a real kube-apiserver and etcd, in which no kubelet takes part. helm and the API server
// judge the chart in scripts/dist/chart ("make long JOB=chart-test"). The tests have the build tag "ecosystem".
package kubernetes
