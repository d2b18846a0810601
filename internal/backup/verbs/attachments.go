package verbs

import (
	"errors"
	"fmt"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/backup/setup"
)

// attachments returns what a backup holds beside its volumes. It reads the files anew for each backup, and calls warn if a
// part is left out.
func (c command) attachments(resource string, warn func(string)) map[string][]byte {
	conf, confErr := c.LoadConfig()
	files, err := setup.Gather(conf.Resources, resource)
	if err = errors.Join(confErr, err); err != nil {
		warn(fmt.Sprintf("The backup lacks a part of what 'urbdadm init --from' needs: %v.", err))
	}
	return files
}

// attachmentsOfRounds is attachments for a unit, which logs a warning only when that changes.
func (c command) attachmentsOfRounds(resource string, log zerolog.Logger) func() map[string][]byte {
	logged := ""
	return func() map[string][]byte {
		return c.attachments(resource, func(text string) {
			if text != logged {
				log.Warn().Msg(text)
			}
			logged = text
		})
	}
}
