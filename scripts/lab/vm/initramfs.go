package vm

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed init.sh
var initScript []byte

//go:embed stage2.sh
var stage2Script []byte

// bootModules carry the guest from the initramfs to its root. Everything else is
// loaded by modprobe later, from the kernel's own module tree.
var bootModules = []string{"virtio_pci", "virtio_console", "virtio_rng", "9pnet_virtio", "9p", "overlay"}

// initramfs returns the archive that boots k and shows folder as Checkout. fio is a
// library that stands in for those that are unused, nil for none.
func initramfs(k Kernel, folder string, fio []byte) ([]byte, error) {
	box, err := findBusybox()
	if err != nil {
		return nil, err
	}
	deps, err := readDeps(k.Modules)
	if err != nil {
		return nil, err
	}
	var a archive
	for _, d := range []string{"bin", "lib", "modules", "proc", "sys", "dev", "lower", "rw", "root"} {
		a.dir(d)
	}
	boxBytes, err := os.ReadFile(box)
	if err != nil {
		return nil, err
	}
	a.file("bin/busybox", boxBytes)
	a.file("init", initScript)
	a.file("stage2", stage2Script)
	a.file("folder", []byte(folder))
	if fio != nil {
		for name := range unused {
			a.file("lib/"+name, fio)
		}
	}
	var order []string
	for _, path := range deps.closure(bootModules) {
		data, err := readModule(box, filepath.Join(k.Modules, path))
		if err != nil {
			return nil, err
		}
		name := "modules/" + moduleName(path) + ".ko"
		a.file(name, data)
		order = append(order, "/"+name)
	}
	a.file("modules/order", []byte(strings.Join(order, "\n")+"\n"))
	return a.bytes(), nil
}

// findBusybox returns a busybox that runs without the libraries of the host.
func findBusybox() (string, error) {
	for _, p := range []string{"/usr/bin/busybox", "/bin/busybox"} {
		if _, err := os.Stat(p); err == nil {
			return p, nil
		}
	}
	return "", fmt.Errorf("guest: no busybox here; run scripts/deps (package busybox-static)")
}

// readModule returns a module as insmod takes it. Debian ships .ko.xz, which
// busybox unpacks without help from the host.
func readModule(box, path string) ([]byte, error) {
	if !strings.HasSuffix(path, ".xz") {
		return os.ReadFile(path)
	}
	out, err := exec.Command(box, "xz", "-dc", path).Output()
	if err != nil {
		return nil, fmt.Errorf("guest: unpack %s: %w", path, err)
	}
	return out, nil
}

// moduleDeps is modules.dep by module name.
type moduleDeps map[string]moduleDep

type moduleDep struct {
	path  string
	needs []string // paths, the order of modules.dep: first the direct ones
}

func readDeps(modules string) (moduleDeps, error) {
	text, err := os.ReadFile(filepath.Join(modules, "modules.dep"))
	if err != nil {
		return nil, err
	}
	deps := moduleDeps{}
	for line := range strings.Lines(string(text)) {
		path, needs, ok := strings.Cut(strings.TrimSpace(line), ":")
		if ok {
			deps[moduleName(path)] = moduleDep{path, strings.Fields(needs)}
		}
	}
	return deps, nil
}

// moduleName is the name that lsmod shows: no folder, no suffix, underscores.
func moduleName(path string) string {
	name, _, _ := strings.Cut(filepath.Base(path), ".ko")
	return strings.ReplaceAll(name, "-", "_")
}

// closure returns the files of names and of all they need, those needed first.
// A name without an entry is built into the kernel.
func (d moduleDeps) closure(names []string) (paths []string) {
	seen := map[string]bool{}
	var add func(name string)
	add = func(name string) {
		dep, ok := d[name]
		if !ok || seen[name] {
			return
		}
		seen[name] = true
		for _, need := range dep.needs {
			add(moduleName(need))
		}
		paths = append(paths, dep.path)
	}
	for _, n := range names {
		add(moduleName(n))
	}
	return paths
}
