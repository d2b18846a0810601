// Command debian copies programs of Debian into the tree of an image, with the libraries that they load and the
// copyright files of their packages. Nothing else comes along.
//
//	debian -debs DIR -tree DIR PROGRAM...
//
// It runs none of the programs, so the packages in -debs may be those of any architecture.
package main

import (
	"debug/elf"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

func main() {
	debs := flag.String("debs", "", "the `folder` with the packages and all that they depend on; they are unpacked there")
	tree := flag.String("tree", "", "the `folder` with the files of the image")
	flag.Parse()
	if err := run(*debs, *tree, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "debian:", err)
		os.Exit(1)
	}
}

// A file is a program or a library in an unpacked package.
type file struct {
	pkg  string // The folder of the package, which has the package's name, version and architecture as its name.
	path string
}

// A copier knows the files of all packages by their base names.
type copier struct {
	files map[string]file
	tree  string
}

func run(debs, tree string, programs []string) error {
	if debs == "" || tree == "" || len(programs) == 0 {
		return errors.New("give -debs, -tree and at least one program")
	}
	archives, err := filepath.Glob(filepath.Join(debs, "*.deb"))
	c := copier{files: map[string]file{}, tree: tree}
	for _, archive := range archives {
		err = errors.Join(err, c.unpack(archive))
	}
	for _, program := range programs {
		err = errors.Join(err, c.add(filepath.Join("/usr/sbin", program)))
	}
	return err
}

var holdsPrograms = regexp.MustCompile(`^(/usr)?/(s?bin|lib/[^/]+-linux-[^/]+)$`)

func (c copier) unpack(archive string) error {
	pkg := strings.TrimSuffix(archive, ".deb")
	if out, err := exec.Command("dpkg-deb", "--extract", archive, pkg).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack %s: %w: %s", archive, err, out)
	}
	return filepath.WalkDir(pkg, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && holdsPrograms.MatchString(strings.TrimPrefix(filepath.Dir(path), pkg)) {
			c.files[entry.Name()] = file{pkg, path}
		}
		return err
	})
}

// find follows links by their base names, because they may be absolute, or lead into another package.
func (c copier) find(name string) (file, error) {
	f, ok := c.files[filepath.Base(name)]
	if !ok {
		return f, fmt.Errorf("none of the packages has %s", name)
	}
	if target, err := os.Readlink(f.path); err == nil {
		return c.find(target)
	}
	return f, nil
}

// add puts a file at a place of the image, and then all that it loads.
func (c copier) add(place string) error {
	if _, err := os.Stat(filepath.Join(c.tree, place)); err == nil {
		return nil
	}
	f, err := c.find(place)
	if err != nil {
		return err
	}
	name, _, _ := strings.Cut(filepath.Base(f.pkg), "_")
	needed, err := loadedBy(f.path)
	err = errors.Join(err, c.put(f.path, place, 0o755),
		c.put(filepath.Join(f.pkg, "usr/share/doc", name, "copyright"), filepath.Join("/usr/share/doc", filepath.Base(f.pkg), "copyright"), 0o644))
	for _, library := range needed {
		err = errors.Join(err, c.add(library))
	}
	return err
}

func (c copier) put(from, place string, mode fs.FileMode) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	to := filepath.Join(c.tree, place)
	return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, data, mode))
}

// loadedBy returns the places at which a program or library looks for its loader and its libraries.
func loadedBy(path string) (places []string, err error) {
	f, err := elf.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	defer f.Close()
	libraries, err := f.ImportedLibraries()
	for _, library := range libraries {
		places = append(places, filepath.Join("/usr/lib", library))
	}
	if loader := f.Section(".interp"); loader != nil && err == nil {
		var text []byte
		text, err = io.ReadAll(loader.Open())
		places = append(places, strings.TrimRight(string(text), "\x00"))
	}
	return places, err
}
