package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/textfile"
)

const resourceDir = folders.Etc

// mainFile returns the configuration that urbdadm reads on this node, and whether it exists.
// A new /etc/urbd.conf beside /etc/drbd.conf would hide the resources of the latter.
func mainFile() (path string, exists bool) {
	for _, f := range config.DefaultFiles {
		if _, err := os.Stat(f); err == nil {
			return f, true
		}
	}
	return config.DefaultFiles[0], false
}

// loadConfig reads this node's configuration.
func loadConfig() (*config.Resources, error) {
	main, exists := mainFile()
	if !exists {
		return &config.Resources{}, nil
	}
	tree, err := config.Load(config.Disk{}, main, nil, nil)
	if err != nil {
		return nil, err
	}
	return tree.Resolve()
}

var includeLine = pattern.Lazy(`(?m)^\s*include\s+"([^"]+)"\s*;`)

// chooseFile returns the file for a new resource, and the line that the main file lacks in
// order to include it. text is that of the main file, nil if there is none.
func chooseFile(resource, main string, text []byte) (file, include string) {
	for _, m := range includeLine().FindAllSubmatch(text, -1) {
		pattern := string(m[1])
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(filepath.Dir(main), pattern)
		}
		for _, dir := range []string{resourceDir, "/etc/drbd.d"} {
			file = filepath.Join(dir, resource+".res")
			if ok, _ := filepath.Match(pattern, file); ok {
				return file, ""
			}
		}
	}
	file = filepath.Join(resourceDir, resource+".res")
	if text == nil {
		return file, fmt.Sprintf("include %q;", resourceDir+"/*.res")
	}
	return file, fmt.Sprintf("include %q;", file)
}

// writeConfig installs the text of the resource, if the node's configuration is valid with it.
// Only root may read the file, because it holds the secret.
func (a *agent) writeConfig(text []byte) error {
	s := a.survey
	if _, err := a.loadDraft(text); err != nil {
		return fmt.Errorf("the resource does not fit into this node's configuration: %w", err)
	}
	if s.Existing == "" { // The resource is new to this node.
		if err := statefile.Usual().Vacate(a.job.Resource); err != nil {
			return err
		}
	}
	if err := atomicfile.MakeDir(filepath.Dir(s.File)); err != nil {
		return err
	}
	if err := atomicfile.Write(s.File, text, 0o600); err != nil {
		return err
	}
	return addInclude(s)
}

// addInclude appends the line that the main file lacks, if there is one.
func addInclude(s *protocol.Survey) error {
	if s.Include == "" {
		return nil
	}
	before, err := os.ReadFile(s.Main)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	after, err := textfile.EncodeLike(before, fmt.Appendf(nil, "%s\n%s\n", textfile.Decode(before), s.Include))
	if err != nil {
		return fmt.Errorf("%s: %w", s.Main, err)
	}
	f, err := os.OpenFile(s.Main, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(after[len(before):])
	return errors.Join(err, f.Sync(), f.Close(), atomicfile.SyncDir(filepath.Dir(s.Main)))
}
