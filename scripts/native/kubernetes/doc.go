// Package kubernetes has helm and a real kube-apiserver judge the chart in scripts/chart. Its tests
// have the build tag "ecosystem", and "make chart-test" runs them. No kubelet takes part.
package kubernetes
