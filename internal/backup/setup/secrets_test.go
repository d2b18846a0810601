package setup

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/service/servicefile"
)

func TestGatherHoldsNoSecret(t *testing.T) {
	defer func(dir string) { servicefile.Dir = dir }(servicefile.Dir)
	servicefile.Dir = t.TempDir()
	err := servicefile.Write("r0", &servicefile.Service{Mode: servicefile.Run, CheckCommand: "probe hidden-bare hidden-one http://u:hidden@h/",
		Mounts: []servicefile.Mount{{Dir: "/srv", Options: "noatime,password=hidden"}}})
	if err != nil {
		t.Fatal(err)
	}
	tree, err := config.Parse("urbd.conf", []byte(`common { handlers { fence-peer "fence --password \"hidden two\" hidden-one hidden-three"; split-brain "/bin/page hidden-bare"; out-of-sync /bin/tell; } }
		resource r0 { net { shared-secret hidden-one; } on a { node-id 0; device minor 1; disk none; } }
		resource r1 { net { shared-secret hidden-three; } on a { node-id 0; device minor 2; disk none; } }`))
	if err != nil {
		t.Fatal(err)
	}
	conf, err := tree.Resolve()
	if err != nil {
		t.Fatal(err)
	}
	files, err := Gather(conf, "r0")
	if err != nil || len(files) != 2 {
		t.Fatal(files, err)
	}
	for name, text := range files {
		if strings.Contains(string(text), "hidden") || strings.Contains(string(text), "two") {
			t.Errorf("%s has a secret:\n%s", name, text)
		}
	}
	s, err := Read(files)
	if err != nil || s.Service.CheckCommand != "probe SECRET" || s.Service.Mounts[0].Options != "noatime,password=SECRET" {
		t.Fatalf("%+v, %v", s.Service, err)
	}
	for name, want := range map[string]string{"fence-peer": "fence SECRET", "split-brain": "/bin/page SECRET", "out-of-sync": "/bin/tell"} {
		if got, _ := s.Resource.Handlers.Get(config.Find(config.SectionHandlers, name)); got != want {
			t.Errorf("%s is stored as %q", name, got)
		}
	}
}
