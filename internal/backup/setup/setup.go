// Package setup is what a backup stores beside its volumes, so that "init --from" can recreate the resource on other
// machines: its configuration, its service and its backup schedule. secrets.go removes the secrets from those.
package setup

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/proc/shell"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/stored"
)

// The names of a backup's attachments.
const (
	configName   = "resource.res"
	serviceName  = "service.json"
	scheduleName = "backup.json"
)

var attachment = stored.Kind{IsIndented: true}

// A Setup is what a backup says of its resource. Each part may be missing, and a backup of 0.4 has none.
type Setup struct {
	// Settings are all options that the configuration has, at any level. Resource is what they mean. It is nil for a
	// resource that was stacked on another one.
	Settings []config.Setting
	Resource *config.Resource

	Service  *servicefile.Service
	Schedule *farcopy.Schedule
}

// Gather returns the attachments of a backup. conf may be nil. The error names the parts that are left out, which is no
// reason to do without the backup.
func Gather(conf *config.Resources, resource string) (map[string][]byte, error) {
	files := map[string][]byte{}
	var problems []error
	room := model.MaxAttachments - 1024 // The folder also counts the names.
	add := func(name string, text []byte, err error) {
		if err == nil && len(text) > room {
			err = fmt.Errorf("%s would have %d bytes, and a backup has room for %d", name, len(text), room)
		}
		problems = append(problems, err)
		if err == nil {
			files[name], room = text, room-len(text)
		}
	}
	if s, err := servicefile.Read(resource); s != nil {
		removeSecrets(s)
		text, err := attachment.Encode(s.InMode(servicefile.Stopped))
		add(serviceName, text, err)
	} else {
		problems = append(problems, err)
	}
	if b := farcopy.Read(resource); b != nil {
		text, err := attachment.Encode(farcopy.Schedule{Folder: b.Folder, Seconds: b.Seconds, Options: b.Options})
		add(scheduleName, text, errors.Join(b.Unreadable, err))
	}
	if conf != nil && conf.Find(resource) != nil {
		text, err := publicText(conf.Tree, resource)
		add(configName, text, err)
	}
	return files, errors.Join(problems...)
}

// publicText returns one resource with all that it inherits, and without its secrets. Comments may have secrets too, so the
// text is printed from the tree.
func publicText(tree *config.Tree, resource string) ([]byte, error) {
	all := tree.Inherited().Resources
	own := *all[slices.IndexFunc(all, func(r *config.ResourceSection) bool { return r.Name == resource })]
	own.TemplateFile = ""
	dump := func(r *config.ResourceSection) ([]byte, error) {
		var text bytes.Buffer
		err := (&config.Tree{Resources: []*config.ResourceSection{r}}).Dump(&text, config.DumpStyle{Complete: true})
		return text.Bytes(), err
	}
	text, err := dump(&own)
	if err != nil {
		return nil, err
	}
	copied, err := config.Parse(configName, text) // The caller's tree must keep its secrets.
	if err != nil {
		return nil, err
	}
	for _, section := range sectionsOf(copied.Resources[0]) {
		section.List = slices.DeleteFunc(section.List, isSecret)
	}
	if handlers := copied.Resources[0].Sections[config.SectionHandlers]; handlers != nil {
		for i := range handlers.List {
			handlers.List[i].Value = shell.Public(handlers.List[i].Value)
		}
	}
	return dump(copied.Resources[0])
}

// sectionsOf returns every section of options that a resource has.
func sectionsOf(r *config.ResourceSection) []*config.Settings {
	all := slices.Clone(r.Sections[:])
	volumes := slices.Clone(r.Volumes)
	for _, h := range r.Hosts {
		all, volumes = append(all, h.Options), append(volumes, h.Volumes...)
	}
	for _, v := range volumes {
		all = append(all, v.Options)
	}
	for _, c := range r.Connections {
		all = append(all, c.Net, c.Disk)
		for _, v := range c.Volumes {
			all = append(all, v.Disk)
		}
	}
	for _, m := range r.Meshes {
		all = append(all, m.Net)
	}
	return slices.DeleteFunc(all, func(s *config.Settings) bool { return s == nil })
}

// Read parses the attachments that Gather has returned.
func Read(files map[string][]byte) (s Setup, err error) {
	if text := files[configName]; text != nil {
		tree, err := config.Parse(configName, text) // It includes no file.
		if err != nil {
			return Setup{}, err
		}
		if len(tree.Resources) != 1 {
			return Setup{}, fmt.Errorf("%s has %d resources", configName, len(tree.Resources))
		}
		for _, section := range sectionsOf(tree.Resources[0]) {
			s.Settings = append(s.Settings, section.List...)
		}
		if conf, err := tree.Resolve(); err == nil {
			s.Resource = conf.List[0]
		}
	}
	if s.Service, err = decode[servicefile.Service](files, serviceName); err != nil {
		return Setup{}, err
	}
	s.Schedule, err = decode[farcopy.Schedule](files, scheduleName)
	return s, err
}

// decode returns nil if the backup has no such file.
func decode[T any, P interface {
	*T
	Check() error
}](files map[string][]byte, name string) (P, error) {
	if files[name] == nil {
		return nil, nil
	}
	value := P(new(T))
	if err := attachment.Decode(name, files[name], value); err != nil {
		return nil, err
	}
	if err := value.Check(); err != nil {
		return nil, attachment.Refuse(name, err)
	}
	return value, nil
}
