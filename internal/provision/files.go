package provision

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/urbd/urbd/control/config"
)

const resourceDir = "/etc/urbd.d"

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

// loadConfig reads this node's configuration, and the files in extra with it.
func loadConfig(extra ...string) (*config.Resources, error) {
	main, exists := mainFile()
	if !exists {
		if len(extra) == 0 {
			return &config.Resources{}, nil
		}
		main, extra = extra[0], extra[1:]
	}
	tree, err := config.Load(config.Disk{}, main, extra, nil)
	if err != nil {
		return nil, err
	}
	return tree.Resolve()
}

var includeLine = regexp.MustCompile(`(?m)^\s*include\s+"([^"]+)"\s*;`)

// placeFor returns the file for a new resource, and the line that the main file lacks in
// order to include it. text is that of the main file, nil if there is none.
func placeFor(resource, main string, text []byte) (file, include string) {
	for _, m := range includeLine.FindAllSubmatch(text, -1) {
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
func writeConfig(s *survey, text string) error {
	if err := os.MkdirAll(filepath.Dir(s.File), 0o755); err != nil {
		return err
	}
	draft := s.File + ".new"
	defer os.Remove(draft)
	if err := writeSynced(draft, os.O_TRUNC, 0o600, text); err != nil {
		return err
	}
	if _, err := loadConfig(draft); err != nil {
		return fmt.Errorf("the resource does not fit into this node's configuration: %w", err)
	}
	if err := os.Rename(draft, s.File); err != nil {
		return err
	}
	if err := syncDir(filepath.Dir(s.File)); err != nil {
		return err
	}
	if s.Include != "" {
		if err := writeSynced(s.Main, os.O_APPEND, 0o644, "\n"+s.Include+"\n"); err != nil {
			return err
		}
	}
	return syncDir(filepath.Dir(s.Main))
}

func writeSynced(path string, flag int, mode os.FileMode, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|flag, mode)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close())
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
