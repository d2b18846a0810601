package gotool

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
)

// BuiltEnv is the variable that names a folder with the programs of cmd, as Build has made them.
// "make test" sets it, because dozens of its tests need the programs, and linking takes seconds.
const BuiltEnv = "URBD_BUILT"

// Build builds main packages without local paths into the directory dir. It begins with copies
// of the programs that BuiltEnv names. The go command links only those again that are out of date.
func Build(ctx context.Context, dir string, packages ...string) error {
	for _, pkg := range packages {
		if err := copyBuilt(dir, pkg); err != nil {
			return fmt.Errorf("copy %s from the folder that %s names: %w", pkg, BuiltEnv, err)
		}
	}
	_, err := Run(ctx, append([]string{"build", "-trimpath", "-o", dir + "/"}, packages...)...)
	return err
}

// copyBuilt copies the program of a package into dir, if it has been built before.
func copyBuilt(dir, pkg string) error {
	from := os.Getenv(BuiltEnv)
	if from == "" {
		return nil
	}
	return copyPrograms(dir, from, path.Base(pkg))
}

// copyPrograms copies the program with that name from one folder into dir. "..." stands for all.
func copyPrograms(dir, from, name string) error {
	built, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, b := range built {
		if name != b.Name() && name != "..." {
			continue
		}
		program, err := os.ReadFile(filepath.Join(from, b.Name()))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, b.Name()), program, 0o755); err != nil {
			return err
		}
	}
	return nil
}
