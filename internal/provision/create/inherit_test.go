package create

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/setup"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
)

const oldConfig = `common { net { shared-secret "common secret"; ko-count 9; } handlers { fence-peer "/bin/fence \"x\""; split-brain /bin/tell; } }
resource r0 {
	options { auto-promote yes; cpu-mask 3; }
	disk { al-extents 2000; c-max-rate 40M; resync-after other/0; }
	startup { wfc-timeout 5; }
	device minor 1; disk /dev/sdb; meta-disk internal;
	on a { node-id 0; address 192.0.2.1:7789; disk { read-balancing round-robin; } }
	on b { node-id 1; address 192.0.2.2:7789; }
	connection { host a; host b; net { protocol A; shared-secret "own secret"; tls-keyring old; } } # "former secret"
}`

func resolve(t *testing.T, text string) *config.Resources {
	t.Helper()
	tree, err := config.Parse("text", []byte(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	conf, err := tree.Resolve()
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return conf
}

func TestFromBackup_InheritsWhatFits(t *testing.T) {
	files, err := setup.Gather(resolve(t, oldConfig), "r0")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if strings.Contains(string(text), "secret") {
			t.Errorf("%s has a secret:\n%s", name, text)
		}
	}
	old, err := setup.Read(files)
	if err != nil {
		t.Fatal(err)
	}
	for nodes, promotes := range map[int]bool{2: true, 3: false} {
		p := planOf(t, nodes, "192.0.2.")
		p.restore = &backupRestore{inherited: inheritedSettings(old.Resource, nodes, nodes)}
		text := p.configText()
		resolve(t, text)
		for line, want := range map[string]bool{"ko-count 9;": true, "fence-peer": false, "/bin/tell": true, "al-extents 2000;": true, "c-max-rate 40M;": true,
			"wfc-timeout 5;": true, "protocol A;": true, "auto-promote yes;": promotes, "quorum majority;": nodes > 2, p.secret: true,
			"protocol C;": false, "auto-promote no;": false, "cpu-mask": false, "resync-after": false, "tls-keyring": false, "read-balancing": false} {
			if strings.Contains(text, line) != want {
				t.Errorf("%d nodes: %q should be there: %v\n%s", nodes, line, want, text)
			}
		}
		if again, _ := choicesIn(text); again != p.choices {
			t.Errorf("a later run would choose %+v, and not %+v", again, p.choices)
		}
	}
}

func TestFromBackup_EqualDisksSuffice(t *testing.T) {
	for _, nodes := range []int{2, 3, 9, 26} {
		for _, size := range []uint64{32 * mib, 1024 * mib, 1<<40 + 512, 100 << 40} {
			p := planOf(t, nodes, "192.0.2.")
			for _, m := range p.members {
				m.Disk.Size = size
			}
			p.stored = model.Volume{Size: int64(protocol.DataCapacity(md.DefaultShape(md.Internal, size, 1)))}
			p.restore = &backupRestore{backup: model.Backup{Source: model.Source{Volumes: []model.Volume{p.stored}}}}
			expectError(t, "equal disks", p.checkDisks(), "")
			p.members[0].Disk.Sector, p.maxSector = 4096, 512
			expectError(t, "larger sectors", p.checkDisks(), "sectors of 4096 bytes")
			p.stored.Size, p.maxSector = int64(size), 0
			expectError(t, "meta data that were on another device", p.checkDisks(), "--meta-disk")
		}
	}
}
