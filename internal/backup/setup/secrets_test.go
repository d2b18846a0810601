package setup

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/service/servicefile"
)

func TestWithoutSecrets(t *testing.T) {
	// Each password stands between < and >.
	for _, marked := range []string{
		`notify '<the shared secret>' <tiny>; echo tinyish`,
		`psql postgres://app:<p@ss/word>@db/shop -c 'select 1'`,
		`psql 'host=db password=<a&b> user=app' -c 'select 1'`,
		`PGPASSWORD=<'two words'> pg_isready -p 5432`,
		`MYSQL_PWD=<\"two words\"> check --api-key <"k 1"> --token=<t>`,
		`curl -fsu <admin:x> -H 'Authorization: <Bearer abc>' -H "X-Api-Key: <k>" -d '{"password": <"x">}' http://localhost/health`,
		`curl https://hooks.example.com/<services/T0/B0/aB3dE5fG7hI9jK1lM3nO5pQ7> https://<t0ken>@example.com/ 'http://h/?a=1&access_token=<x>'`,
		`mysqladmin -u root -p<x> ping && redis-cli -p 6379 -a <x> ping`,
		`/usr/sbin/fence_ipmilan -a bmc -p <x> || ipmitool -H bmc -p 623 -P <x> power off`,
		`smbclient -L //h -U <app%x>`,
		`PGPASSWORD=$(cat /etc/pw) PGPASSFILE=/etc/pgpass check --password-file /srv/pw --key /etc/ssl/k.pem --token "$TOKEN"`,
		`/usr/lib/drbd/crm-fence-peer.9.sh --timeout 5; ssh -p 22 root@peer true; mysqladmin ping; nc -p 1 h 2`,
	} {
		want := marked
		for strings.Contains(want, "<") {
			want = want[:strings.Index(want, "<")] + Blank + want[strings.Index(want, ">")+1:]
		}
		if got := withoutSecrets(strings.NewReplacer("<", "", ">", "").Replace(marked), []string{"tiny", "the shared secret"}); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestGatherHoldsNoSecret(t *testing.T) {
	defer func(dir string) { servicefile.Dir = dir }(servicefile.Dir)
	servicefile.Dir = t.TempDir()
	err := servicefile.Write("r0", &servicefile.Service{Mode: servicefile.Run, CheckCommand: "probe hidden-one http://u:hidden@h/",
		Mounts: []servicefile.Mount{{Dir: "/srv", Options: "noatime,password=hidden"}}})
	if err != nil {
		t.Fatal(err)
	}
	tree, err := config.Parse("urbd.conf", []byte(`common { handlers { fence-peer "fence --password \"hidden two\" hidden-one hidden-three"; } }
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
	if s, err := Read(files); err != nil || !s.ServiceLacksSecret() {
		t.Errorf("%+v, %v", s.Service, err)
	}
}
