package main

import (
	"os"
	"slices"
	"sync"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control/config"
)

// quorumOffInFiles returns node.Config.WritesQuorumOff. It reads the configuration once, when it is first asked. A
// resource that is not found there gets the safe default.
func quorumOffInFiles(log zerolog.Logger) func(resource string) bool {
	resources := sync.OnceValue(func() []*config.Resource {
		all, err := defaultConfiguration()
		if err != nil {
			log.Warn().Err(err).Msg("the configuration cannot be read, so 'quorum off' in it has no effect until you correct it and run: urbdadm adjust all")
		}
		return all
	})
	return func(resource string) bool {
		return slices.ContainsFunc(resources(), func(r *config.Resource) bool {
			value, isSet := r.Options.Get(config.Find(config.SectionOptions, "quorum"))
			return r.Name == resource && isSet && value == "off"
		})
	}
}

// defaultConfiguration returns the resources of the file that urbdadm reads, or none if there is no such file.
func defaultConfiguration() ([]*config.Resource, error) {
	for _, file := range config.DefaultFiles {
		if _, err := os.Stat(file); err != nil {
			continue
		}
		tree, err := config.Load(config.Disk{}, file, nil, nil)
		if err != nil {
			return nil, err
		}
		resolved, err := tree.Resolve()
		if err != nil {
			return nil, err
		}
		return resolved.List, nil
	}
	return nil, nil
}
