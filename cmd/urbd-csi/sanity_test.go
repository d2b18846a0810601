package main

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/kubernetes-csi/csi-test/v5/pkg/sanity"
	"github.com/onsi/ginkgo/v2"
	"github.com/onsi/gomega"
	"google.golang.org/grpc"
)

func TestSanity(t *testing.T) {
	s := newSite(t, time.Hour)
	config := sanity.NewTestConfig()
	config.StagingPath, config.TargetPath = kubeletDir+"/staging", kubeletDir+"/target"
	config.CreateStagingDir = func(path string) (string, error) { return path, os.MkdirAll(s.nodes[0].Root(path), 0o750) }
	config.RemoveStagingPath = func(path string) error { return os.RemoveAll(s.nodes[0].Root(path)) }
	config.CreateTargetDir, config.RemoveTargetPath = config.CreateStagingDir, config.RemoveStagingPath
	config.CheckPath = func(path string) (sanity.PathKind, error) {
		return sanity.CheckPath(s.nodes[0].Root(path), &sanity.TestConfig{})
	}
	config.TestVolumeSize, config.TestVolumeExpandSize, config.IdempotentCount = 16*mib, 304*mib, 2
	// The suite gets its connections from us. When it dials, it waits in vain for one that is ready before its first look.
	suite := sanity.GinkgoTest(&config)
	suite.Conn, suite.ControllerConn = s.dial("alpha"), s.dial("controller", grpc.WithChainUnaryInterceptor(growXFS, s.awaitSource))
	gomega.RegisterFailHandler(ginkgo.Fail)
	ginkgo.RunSpecs(t, "csi-sanity")
	s.awaitNothingLeft()
	s.expectEmptyStore()
}

// growXFS gives XFS to the volumes that the suite grows on a node, because it names no file system itself. A mounted ext4
// grows only with CAP_SYS_RESOURCE, which root lacks in many containers.
func growXFS(ctx context.Context, method string, q, r any, conn *grpc.ClientConn, call grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if create, isCreate := q.(*csi.CreateVolumeRequest); isCreate && strings.HasPrefix(create.Name, "sanity-node-expand-volume") {
		create.VolumeCapabilities[0].GetMount().FsType = "xfs"
	}
	return call(ctx, method, q, r, conn, options...)
}

// awaitSource answers for the snapshot that the suite makes a volume of only when it is ready. The suite would sleep for 5 s.
func (s *site) awaitSource(ctx context.Context, method string, q, r any, conn *grpc.ClientConn, call grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if create, isCreate := q.(*csi.CreateSnapshotRequest); isCreate && strings.HasPrefix(create.Name, "sanity-controller-snap-from-vol") {
		s.awaitReady(create)
	}
	return call(ctx, method, q, r, conn, options...)
}
