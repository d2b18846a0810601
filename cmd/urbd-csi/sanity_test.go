package main

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/kubernetes-csi/csi-test/v5/pkg/sanity"
	"google.golang.org/grpc"
)

func TestSanity(t *testing.T) {
	s := newSite(t, time.Hour)
	config := sanity.NewTestConfig()
	config.Address, config.ControllerAddress = "unix://"+s.socket("alpha"), "unix://"+s.socket("controller")
	config.DialOptions = append(config.DialOptions, grpc.WithUnaryInterceptor(s.repeatWhileUnavailable))
	config.ControllerDialOptions = config.DialOptions
	config.StagingPath, config.TargetPath = filepath.Join(s.dir, "staging"), filepath.Join(s.dir, "target")
	config.TestVolumeSize, config.TestVolumeExpandSize, config.IdempotentCount = 16*mib, 24*mib, 2
	sanity.Test(t, config)
	s.awaitNothingLeft()
}
