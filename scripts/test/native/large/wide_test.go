package large

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// BenchmarkWide times the verbs and interfaces as an administrator uses them: on machines with systemd and ssh, at a usual
// size and at ten times that. The disks and folders lie in memory, so what shows is urbd's own work and its pauses.
// A cell has no ublk, so the block device is timed at two sizes in a guest, by scripts/bench/slow.

var usualMiB = flag.Int("wide-mib", 128, "the usual size of a full volume in BenchmarkWide")

// A survey is a table of times, and the machines on which they are taken.
type survey struct {
	b           *testing.B
	all         servicelab.Machines
	alpha, beta *servicelab.Machine
	rows        []string
	costs       map[string][]times // A row has one for each size.
}

type times struct{ wall, cpu time.Duration }

func fullDisk(mibs int) (diskMB int) { return mibs + 8 }
func thinDisk(gibs int) (diskMB int) { return gibs << 10 }

func BenchmarkWide(b *testing.B) {
	native.NeedCell(b)
	for _, part := range []struct {
		name, unit string
		usual      int
		diskMB     func(size int) int
		play       func(s *survey, size int)
	}{
		{"Full", "MiB of data", *usualMiB, fullDisk, (*survey).fullVolume},
		{"Thin", "GiB without data", 100, thinDisk, (*survey).thinVolume},
		{"Undo", "MiB of data", *usualMiB, fullDisk, (*survey).undoInAFolder},
		{"S3", "MiB of data", *usualMiB, fullDisk, (*survey).undoInS3},
		{"Life", "MiB of data", *usualMiB, fullDisk, func(s *survey, mibs int) { s.growAndCrash(fullDisk(mibs), mibs) }},
		{"Sparse", "GiB, little data", 100, thinDisk, func(s *survey, gibs int) { s.growAndCrash(thinDisk(gibs), *usualMiB) }},
		{"Resources", "resources", 10, func(int) int { return 64 }, (*survey).manyResources},
		{"States", "states in a folder", 10, func(int) int { return 64 }, (*survey).manyStates},
	} {
		b.Run(part.name, func(b *testing.B) {
			s := &survey{costs: map[string][]times{}}
			defer s.print(fmt.Sprintf("%d and %d %s", part.usual, 10*part.usual, part.unit))
			for _, size := range []int{part.usual, 10 * part.usual} {
				b.Run(strconv.Itoa(size), func(b *testing.B) {
					s.boot(b, part.diskMB(size))
					part.play(s, size)
					b.ReportMetric(0, "ns/op")
				})
			}
		})
	}
}

func (s *survey) boot(b *testing.B, diskMB int) {
	all := servicelab.Install(b, lab.New(b, lab.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: diskMB}), "../../../..")
	all.Each(func(m *servicelab.Machine) {
		m.PutUnit("app.service", "[Service]\nExecStart=/bin/sleep infinity\n")
		m.Boot()
	})
	s.b, s.all, s.alpha, s.beta = b, all, all[0], all[1]
}

// cellCPU returns the CPU time of all processes of the cell so far, with that of the children which they have waited for.
func cellCPU() (sum time.Duration) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // The process has ended.
		}
		for _, field := range strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))[11:15] {
			ticks, _ := strconv.Atoi(field)
			sum += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return sum
}

// time runs a script once, as a row of the table.
func (s *survey) time(row string, m *servicelab.Machine, script string) {
	s.timeMany(row, m, 1, script)
}

// timeMany takes the mean of several runs, for a script that is too quick for the kernel's count of CPU time.
func (s *survey) timeMany(row string, m *servicelab.Machine, runs int, script string) {
	s.b.Helper()
	cpu, began := cellCPU(), time.Now()
	out, err := m.Exec(10*time.Minute, "yes\n", m.Enter("sh", "-ec", fmt.Sprintf("for run in $(seq %d); do %s; done", runs, script))...)
	wall := time.Since(began)
	if err != nil || out.Status != 0 {
		s.b.Fatalf("%s# %s: %v, %+v", m.Name, script, err, out)
	}
	if s.costs[row] == nil {
		s.rows = append(s.rows, row)
	}
	s.costs[row] = append(s.costs[row], times{wall / time.Duration(runs), (cellCPU() - cpu) / time.Duration(runs)})
}

func (s *survey) print(title string) {
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(out, "\n%s\tseconds\tof CPU\tten times: seconds\tof CPU\t\n", title)
	for _, row := range s.rows {
		fmt.Fprint(out, row, "\t")
		for _, c := range s.costs[row] {
			fmt.Fprintf(out, "%.3f\t%.3f\t", c.wall.Seconds(), c.cpu.Seconds())
		}
		fmt.Fprintln(out)
	}
	_ = out.Flush() // It is the standard output.
}

const (
	onThree   = "alpha:/dev/sdb beta:/dev/sdb gamma:none"
	socketURI = "'nbd+unix:///?socket=/run/urbd/nbd/1.sock'"
	toFolder  = "urbdadm backup demo /srv/backup"
)

func (s *survey) fullVolume(mibs int) {
	alpha, beta := s.alpha, s.beta
	s.fill(mibs)
	s.time("NBD: nbdcopy reads", alpha, "nbdcopy "+socketURI+" null:")
	s.time("(dd and openssl on one disk)", alpha, "dd if=/dev/sdb bs=1M iflag=direct status=none | openssl sha256")
	s.time("verify", alpha, "urbdadm verify --wait demo")
	s.time("scrub", alpha, "urbdadm scrub demo")
	s.time("view: nbdcopy reads", beta, `urbdadm view demo -- sh -c 'nbdcopy "$URBD_VIEW" null:'`)
	s.time("backup, first", beta, toFolder+" --keep-last 1")
	s.time("backup, no change", beta, toFolder)
	s.time("NBD: 1 % in writes of 4 KiB", alpha, change(mibs, 7))
	s.time("backup of those", beta, toFolder)
	s.time("backup --check", beta, "urbdadm backup --check /srv/backup")
	s.time("view --from: nbdcopy reads", beta, `urbdadm view --from /srv/backup -- sh -c 'nbdcopy "$URBD_VIEW" null:'`)
	s.time("restore to a file", beta, "urbdadm restore /srv/backup /srv/image")
	s.time("backup through ssh, first", beta, "urbdadm backup demo gamma:/srv/backup")
	s.time("move, without a service", alpha, "urbdadm move demo beta")
	s.time("restore to the resource", beta, "urbdadm restore /srv/backup demo --yes")
	s.time("apply: a third disk", alpha, "urbdadm apply demo alpha:/dev/sdb beta:/dev/sdb gamma:/dev/sdb; ssh gamma urbdadm wait-sync demo")
	s.destroy()
}

func (s *survey) destroy() {
	s.all.Each(func(m *servicelab.Machine) { m.Sh("urbdadm secondary demo") })
	s.time("destroy", s.alpha, "urbdadm destroy demo --yes")
}

func (s *survey) thinVolume(int) {
	alpha, beta := s.alpha, s.beta
	s.time("init", alpha, "urbdadm init demo "+onThree)
	s.time("wait-sync", alpha, "urbdadm wait-sync demo")
	s.time("scrub", alpha, "urbdadm scrub demo")
	s.time("view: nbdinfo --map", beta, `urbdadm view demo -- sh -c 'nbdinfo --map "$URBD_VIEW"'`)
	s.time("backup, first", beta, toFolder+"")
	s.time("backup, no change", beta, toFolder)
	s.time("restore to a file", beta, "urbdadm restore /srv/backup /srv/image")
	s.time("view --from: nbdcopy reads", beta, `urbdadm view --from /srv/backup -- sh -c 'nbdcopy "$URBD_VIEW" null:'`)
	s.time("down, up, wait-connect", beta, "urbdadm down demo; urbdadm up demo; urbdadm wait-connect demo; urbdadm wait-sync demo")
	s.destroy()
}

func (s *survey) manyResources(count int) {
	alpha := s.alpha
	var text strings.Builder
	for i := range count - 1 {
		fmt.Fprintf(&text, "resource other%d {\n", i)
		for id, m := range s.all[:2] {
			fmt.Fprintf(&text, "on %s { node-id %d; address %s:%d; device minor %d; disk /srv/other%d; meta-disk internal; }\n", m.Name, id, m.Addr, 9000+i, 100+i, i)
		}
		text.WriteString("}\n")
	}
	for _, m := range s.all[:2] {
		m.Put("/etc/urbd.conf", "include \"/etc/urbd.d/*.res\";\n")
		m.Put("/etc/urbd.d/others.res", text.String())
		m.Sh(fmt.Sprintf("systemctl start urbd; for i in $(seq 0 %d); do truncate -s 8M /srv/other$i; done", count-2))
	}
	s.beta.Sh("urbdadm create-md --force --no-checksums all; urbdadm up all")
	s.time("create-md all", alpha, "urbdadm create-md --force --no-checksums all")
	s.time("up all, wait-connect all", alpha, "urbdadm up all; urbdadm wait-connect all")
	alpha.Sh("for r in $(urbdadm sh-resources); do urbdadm new-current-uuid --clear-bitmap $r/0; done")
	s.time("init of one more", alpha, "urbdadm init demo "+onThree+"; urbdadm wait-sync demo")
	top, err := filepath.Abs("../../../..")
	if err != nil {
		s.b.Fatal(err)
	}
	alpha.RunFor(5*time.Minute, "go", "build", "-C", top, "-trimpath", "-o", "/srv/urbd-exporter", "./cmd/urbd-exporter")
	alpha.Sh("systemd-run --unit exporter /srv/urbd-exporter; until " + scrape + "; do sleep 0.1; done")
	for _, command := range []string{"urbdadm --version", "urbdadm role demo", "urbdadm status demo", "urbdadm status", "urbdsetup status --json",
		"urbdsetup events2 --now", "urbdadm health demo", "urbdadm health", "urbdadm may-stop", "urbdadm doctor", "urbdadm adjust all"} {
		s.timeMany(command, alpha, 5, command+" || [ $? -le 2 ]") // The votes of a lab are in memory, which is a warning.
	}
	s.timeMany("a scrape of the exporter", alpha, 5, scrape)
	s.time("apply, no change", alpha, "urbdadm apply demo "+onThree)
	alpha.Sh("urbdadm secondary demo")
	s.time("service: set-up", alpha, "urbdadm service demo --unit app")
	s.time("service: show", alpha, "urbdadm service demo")
	s.time("move", alpha, "urbdadm move demo")
	s.time("(five idle seconds)", alpha, "sleep 5")
	s.time("service: remove", alpha, "urbdadm service demo remove")
	s.destroy()
	s.time("down all", alpha, "urbdadm down all")
}

const scrape = `bash -c 'exec 3<>/dev/tcp/127.0.0.1/9943 && printf "GET /metrics HTTP/1.0\r\n\r\n" >&3 && grep -c ^urbd_ <&3'`

func (s *survey) manyStates(count int) {
	alpha := s.alpha
	alpha.Sh("urbdadm init demo " + onThree + "; urbdadm wait-sync demo; " + toFolder + fmt.Sprintf(" --keep-last %d", count))
	round := "qemu-img bench -w -f raw -s 4k -S 1M -o $((run*4))k --pattern $run -c 60 " + socketURI + "; " + toFolder
	s.timeMany("60 writes and a backup", alpha, count, round)
	s.timeMany("the same, and a state goes", alpha, 3, strings.Replace(round, "--pattern $run", "--pattern 255", 1))
	s.timeMany("backup --list", alpha, 3, "urbdadm backup --list /srv/backup")
	s.time("backup --check", alpha, "urbdadm backup --check /srv/backup")
	s.time("view --from: nbdcopy reads", alpha, `urbdadm view --from /srv/backup -- sh -c 'nbdcopy "$URBD_VIEW" null:'`)
	s.time("restore to a file", alpha, "urbdadm restore /srv/backup /srv/image")
	s.time("backup --prune to one state", alpha, "urbdadm backup --prune /srv/backup --keep-last 1 --yes")
	s.destroy()
}
