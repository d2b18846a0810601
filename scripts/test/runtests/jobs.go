package main

import tree "github.com/urbd/urbd/internal/cli/build"

// jobs are the runs of "make long": those that take too long for "make test-all", or that need more than this tree.
var jobs = []job{
	// On this machine.
	{
		name: "shake", about: "tests while goroutines are held up at random",
		variables: []variable{{"PKG", "./cmd/urbd ./cmd/urbdsetup ./control/... ./scripts/test/native/... ./internal/.../e2e"}, {"RUN", "."}, {"RACE", ""}},
		commands:  []string{"go run ./scripts/test/shake $RACE?-race -run $RUN $PKG..."},
	},
	{
		name: "fuzz", about: "each fuzz target for a while",
		variables: []variable{{"TIME", "30s"}, {"RUN", "."}},
		commands:  []string{"go run ./scripts/test/fuzz -time $TIME -run $RUN"},
	},
	{
		name: "storm", about: "real pairs and clusters while everything breaks; ONLY is pairs, clusters, planned, migrations, mistakes, sick, corruption, advice or known",
		variables: []variable{{"SECONDS", "600"}, {"SEED", ""}, {"ONLY", ""}, {"MISTAKE", ""}, {"KEEP", ""}, {"KNOWN", ""}},
		commands: []string{storm + "URBD_STORM_ONLY=$ONLY URBD_STORM_MISTAKE=$MISTAKE URBD_STORM_KEEP=$KEEP URBD_STORM_KNOWN=$KNOWN " +
			endlessTest + "-run ^TestStorm$ ./scripts/test/native/storm"},
	},
	{
		name: "advice-storm", about: "health, may-stop and the messages are held to their word, on machines with a service and a backup; ONLY is witness or tie-breaker",
		variables: []variable{{"SECONDS", "1200"}, {"SEED", ""}, {"ONLY", ""}},
		commands:  []string{storm + "URBD_STORM_ONLY=$ONLY " + endlessTest + "-run ^TestAdviceStorm$ ./scripts/test/native/advicestorm"},
	},
	{
		name: "apply-storm", about: `real clusters under load are changed by "urbdadm apply", which is interrupted`,
		variables: []variable{{"SECONDS", "600"}, {"SEED", ""}},
		commands:  []string{storm + endlessTest + "-run ^TestApplyStorm$ ./internal/provision/e2e"},
	},
	{
		name: "witness-storm", about: "two servers behind address translation and a far witness under load, while each dies and is cut off",
		variables: []variable{{"SECONDS", "1200"}, {"SEED", ""}},
		commands:  []string{storm + endlessTest + "-run ^TestWitnessStorm$ ./internal/provision/e2e"},
	},
	{
		name: "backup-storm", about: "a repeated backup under load while things break, judged by restores; ONLY is a part of a trouble's name",
		variables: []variable{{"SECONDS", "600"}, {"SEED", ""}, {"ONLY", ""}},
		commands:  []string{storm + "URBD_STORM_ONLY=$ONLY " + endlessTest + "-run ^TestBackupStorm$ ./internal/backup/farcopy/e2e"},
	},
	{
		name: "undo-storm", about: "snapshots and interrupted rollbacks through fail-overs and resizes; each state is restored; PLACE is restic or folder",
		variables: []variable{{"SECONDS", "1200"}, {"SEED", ""}, {"PLACE", "restic"}},
		commands:  []string{storm + endlessTest + "-run ^TestUndoStorm$ ./internal/backup/farcopy/e2e -place $PLACE"},
	},
	{
		name: "backup-life", about: "a repeated backup through the renewal of all nodes, a killed rollback of a service, and a store of restic that fails",
		commands: []string{"URBD_LIFE=1 " + endlessTest + "-run ^TestSchedule|^TestKilledRollback|^TestSnapshotsInA|^TestStoreThatFails$ ./internal/backup/farcopy/e2e ./internal/backup/restic"},
	},
	{
		name: "backup-restic", about: "a repository that is full, damaged, or has several senders, and a restic that is killed; RESTIC is the program",
		variables: []variable{{"RESTIC", "restic"}},
		commands:  []string{"URBD_LIFE=1 " + endlessTest + "./internal/backup/restic/e2e -restic $RESTIC"},
	},
	{
		name: "restic-storm", about: "each kind of file in a repository and its cache is corrupted, and a user forgets and prunes; all that urbd calls good is restored",
		variables: []variable{{"SECONDS", "1200"}, {"SEED", ""}, {"ONLY", ""}, {"RESTIC", "restic"}},
		commands:  []string{storm + "URBD_STORM_ONLY=$ONLY " + endlessTest + "-run ^TestRepositoryStorm$ ./internal/backup/restic/e2e -restic $RESTIC"},
	},
	{
		name: "backup-s3", about: "PostgreSQL with a backup in S3: a rollback, its undoing, and a new start; WEED is the program of SeaweedFS",
		variables: []variable{{"WEED", "weed"}},
		commands:  []string{endlessTest + "-run ^TestPostgresInS3$ ./internal/backup/farcopy/e2e -weed $WEED"},
	},
	{
		name: "backup-folder", about: "power cuts after each step of a backup's folder, and changed bytes in each of its files",
		variables: []variable{{"SEED", "1"}},
		commands:  []string{endlessTest + "-run PowerCut|OneChangedByte ./internal/backup/folder -cuts 8 -bytes 100 -seed $SEED"},
	},
	{
		name: "new-start", about: "a PostgreSQL service is lost with all its nodes, and runs again on new ones by the manual's steps",
		commands: []string{"go test -count=1 -v -timeout 20m -run ^TestManual_NewStartOfAService$ ./internal/provision/e2e -new-start"},
	},
	{
		name: "removed-nodes", about: "a forced server goes on with new nodes and with its backup, and the two nodes that it has removed come back",
		commands: []string{"go test -count=1 -v -timeout 10m -run TestRemovedNodesComeBack ./internal/backup/farcopy/e2e -way-back",
			"go test -count=1 -v -timeout 20m -run TestRemovedNodesComeBack ./internal/backup/farcopy/e2e -way-back -way-back-restic"},
	},
	{
		name: "forced-service", about: "a service runs on a server that was forced beside a lost witness, and on a single node that grows into a cluster",
		commands: []string{"go test -count=1 -v -timeout 10m -run TestForced|TestSingleNode ./internal/service/e2e -way-back"},
	},
	{
		name: "service-rests", about: "each kind of change reaches a promoter that rests",
		commands: []string{"go test -count=1 -v -timeout 15m -run TestEventsEndARest ./internal/service/e2e -rests"},
	},
	{
		name: "interrupted-growth", about: "apply is killed while it has stopped a service to grow the volume",
		commands: []string{"go test -count=1 -timeout 10m ./internal/service/e2e -v -run TestInterruptedGrowth -interrupt"},
	},
	{
		name: "debian-units", about: "Debian's own units of nginx, Samba and the NFS server as a service; it downloads their packages",
		commands: []string{"scripts/test/debian-units"},
	},
	{
		name: "csi", about: "the driver for Kubernetes on real daemons, without kubelets: a fail-over, rebuilds, witnesses, addresses, and the time of 50 claims",
		commands: []string{"go -C cmd/urbd-csi test -count=1 -v -timeout 30m -run ^TestLong -bench . -benchtime 1x . -long"},
	},
	{
		name: "scenarios", about: "lists the situations of DRBD 9 clusters that have no test yet",
		commands: []string{"go run ./scripts/test/scenarios"},
	},

	// In the simulator and the explorer.
	{
		name: "crash-images", about: "what power cuts leave of meta data",
		variables: []variable{{"IMAGES", "100000"}},
		commands:  []string{"go run ./scripts/sim -crash-images $IMAGES"},
	},
	{
		name: "checksum-crashes", about: "what crashes and errors leave of the checksums of one disk",
		variables: []variable{{"IMAGES", "100000"}},
		commands:  []string{"go run ./scripts/sim -checksum-images $IMAGES -cover"},
	},
	{
		name: "checksum-lives", about: "lives of clusters and of pairs whose disks keep checksums and get corrupted; FROM=0 takes fresh ones",
		variables: []variable{{"CLUSTERS", "2000"}, {"PAIRS", "1000"}, {"FROM", "1"}},
		commands: []string{"go run ./scripts/sim -checksums -k -from $FROM -seeds $CLUSTERS -cluster",
			"go run ./scripts/sim -checksums -k -from $FROM -seeds $PAIRS -full -level 124"},
	},
	{
		name: "sweep", about: "every pair of faults at every packet, from where the last sweep stopped",
		variables: []variable{{"TIME", "30m"}, {"FAULTS", "2"}, {"SEED", "1"}},
		commands: []string{endlessTest + "-run ^TestSweep$ ./replication/sim -sweep.cases 0 -sweep.faults $FAULTS -sweep.seed $SEED " +
			"-sweep.time $TIME -sweep.state $PWD/out/sweep-$FAULTS.json"},
	},
	{
		name: "explore", about: "every state of three nodes under the rules of the record",
		commands: []string{endlessTest + "-run ^TestExplore$|^TestEachRuleIsNeeded$|^TestFaultsComeBack$|^TestDetours$|^TestRandomWalks$ " +
			"./replication/internal/record -explore -walks 50000"},
	},
	{
		name: "story", about: "the real cores play the explorer's stories, or the one in FILE",
		variables: []variable{{"FILE", ""}, {"SEED", "0"}, {"TRACE", ""}},
		commands:  []string{"go test -count=1 -v -run ^TestExplorersStories$ ./replication/sim -story=$FILE -cluster.seed $SEED $TRACE?-story.trace"},
	},
	{
		name: "sim-mutants", about: "planted defects, which the simulator has to find",
		variables: []variable{{"MUTANT_SEEDS", "2000"}},
		commands:  []string{"go run ./scripts/sim/mutants -mutants -seeds $MUTANT_SEEDS"},
	},

	// In guests. KERNEL=backports boots them with the newest kernel of that suite of Debian.
	{
		name: "guest-test", about: "tests on real ublk",
		variables: []variable{{"RUN", "."}, kernel},
		commands:  []string{deps, guestTest + "-run $RUN"},
	},
	{
		name: "kill-test", about: "daemons are killed below file systems under load",
		variables: []variable{{"N", "200"}, kernel},
		commands:  []string{deps, "env URBD_KILLS=$N " + longGuestTest + "-v -run TestDeath_"},
	},
	{
		name: "move-test", about: "umount on one node, and at once mount on the other",
		variables: []variable{{"N", "100"}, kernel},
		commands:  []string{deps, "env URBD_MOVES=$N " + longGuestTest + "-v -run TestOpen_MountAtOnce"},
	},
	{
		name: "service-test", about: "PostgreSQL as a service, while its node fails in every way",
		variables: []variable{{"N", "50"}, kernel},
		commands:  []string{deps, "env URBD_FAULTS=$N " + longGuestTest + "-v -run TestService_"},
	},
	{
		name: "upgrade-test", about: "daemons are replaced, by those of the commit OTHER if it is given",
		variables: []variable{{"N", "50"}, {"OTHER", ""}, kernel},
		commands:  []string{deps, "env URBD_UPGRADES=$N " + longGuestTest + "-v -other=$OTHER -run TestUpgrade_"},
	},
	{
		name: "container-test", about: "the image under runc is replaced below a file system",
		variables: []variable{{"N", "20"}, kernel},
		commands: []string{deps, "make image ARCHES=amd64 CSI=no",
			"env URBD_IMAGE=out/image URBD_REPLACEMENTS=$N " + guestTest + "-v -timeout 1h -run TestContainer_"},
	},
	{
		name: "powercut-test", about: "a machine loses power during writes",
		variables: []variable{{"N", "50"}, kernel},
		commands:  []string{deps, guestTest + "-cpus 2 -cuts $N -timeout 5m -run TestPower_"},
	},
	{
		name: "pressure-test", about: "a node swaps to its own device",
		variables: []variable{{"TIME", "10m"}, kernel},
		commands:  []string{deps, "env URBD_PRESSURE=$TIME " + longGuestTest + "-run TestMemory_"},
	},
	{
		name: "shell", about: "a shell in a guest that has ublk",
		variables: []variable{kernel},
		commands:  []string{deps, "go run ./scripts/test/guest -shell"},
	},

	// Beside other programs. KUBE_BIN is a folder with helm, kube-apiserver and etcd.
	{
		name: "interop", about: "beside kernel DRBD, case by case",
		variables: []variable{{"RUN", "."}, kernel},
		commands:  []string{deps, "go run ./scripts/test/interop -run $RUN"},
	},
	{
		name: "ecosystem", about: "Pacemaker, libvirt, QEMU, monitoring and LINSTOR's commands",
		variables: []variable{kernel},
		commands: []string{
			deps + " pacemaker pacemaker-cli-utils corosync resource-agents libvirt-daemon libvirt-daemon-driver-qemu libvirt-clients " +
				"prometheus prometheus-node-exporter monitoring-plugins-contrib curl cryptsetup-bin",
			"go test -count=1 -v -tags ecosystem ./scripts/test/native/ecosystem",
			"env GOFLAGS=-tags=ecosystem " + guestTest + "-timeout 30m -run ^TestUnits_OfDRBD$|^TestEcosystem_",
		},
	},
	{
		name: "chart-test", about: "the Helm chart before helm and a kube-apiserver, from the folder KUBE_BIN",
		variables: []variable{{"KUBE_BIN", ""}},
		commands: []string{"go test -count=1 -v -timeout 2h -tags ecosystem ./scripts/test/native/kubernetes -run ^TestChart",
			"go -C ./cmd/urbd-csi/internal/kube test -count=1 -v -tags ecosystem -run ^TestChart ."},
	},
	{
		name: "claims", about: "the life of Kubernetes' claims under three real kubelets",
		variables: []variable{{"KUBE_BIN", ""}},
		commands:  []string{kubeletDeps, imageOfChart, "env KUBE_BIN=$KUBE_BIN scripts/test/kubelets/claims", "env KUBE_BIN=$KUBE_BIN scripts/test/kubelets/pair"},
	},
	{
		name: "claims-field", about: "PostgreSQL beside a tainted control plane, while pools fill, all nodes are replaced, and two are lost",
		variables: []variable{{"KUBE_BIN", ""}},
		commands:  []string{kubeletDeps, imageOfChart, "env KUBE_BIN=$KUBE_BIN scripts/test/kubelets/field"},
	},
	{
		name: "claims-ublk", about: "pods on ublk devices and LVM in a guest, through an upgrade, a growth and a shutdown",
		variables: []variable{{"KUBE_BIN", ""}},
		commands: []string{kubeletDeps, imageOfChart, "go build -o out/guest-program ./scripts/test/guest", "env URBD_GUEST_KERNEL=backports out/guest-program -- true",
			"env KUBE_BIN=$KUBE_BIN URBD_GUEST_KERNEL=backports GUEST=out/guest-program scripts/test/kubelets/ublk"},
	},
	{
		name: "claims-external", about: "Kubernetes' own tests of a storage driver",
		variables: []variable{{"KUBE_BIN", ""}},
		commands:  []string{kubeletDeps, imageOfChart, "env KUBE_BIN=$KUBE_BIN scripts/test/kubelets/external"},
	},
	{
		name: "claims-storm", about: "pods write while nodes, the CSI driver and the API server fail, pools fill, and nodes are replaced or lost",
		variables: []variable{{"KUBE_BIN", ""}, {"SECONDS", "1200"}, {"SEED", "1"}},
		commands:  []string{kubeletDeps, imageOfChart, "env KUBE_BIN=$KUBE_BIN scripts/test/kubelets/storm $SECONDS $SEED"},
	},
	{
		name: "claims-snapshots", about: "snapshots in S3, PostgreSQL in a new cluster, and a storm of snapshots and clones",
		variables: []variable{{"KUBE_BIN", ""}, {"SECONDS", "1200"}, {"SEED", "1"}},
		commands: []string{kubeletDeps, imageOfChart, "env KUBE_BIN=$KUBE_BIN scripts/test/kubelets/snapshots",
			"env KUBE_BIN=$KUBE_BIN scripts/test/kubelets/snapshot-storm $SECONDS $SEED"},
	},
	{
		name: "claims-bench", about: "the time of one claim and of 50, and the memory of the CSI driver's agents",
		variables: []variable{{"KUBE_BIN", ""}},
		commands:  []string{kubeletDeps, imageOfChart, "env KUBE_BIN=$KUBE_BIN scripts/test/kubelets/bench"},
	},
	{
		name: "utils-tests", about: "the command tests of drbd-utils, from its source tree SOURCE",
		variables: []variable{{"SOURCE", ""}},
		commands:  []string{"make build", deps + " clitest jq", "scripts/test/utils-tests $SOURCE"},
	},
	{
		name: "xfstests", about: "our list of xfstests, or TESTS, from the built tree SOURCE; a test that loops does so for SOAK; " + inPieces,
		variables: []variable{{"SOURCE", ""}, {"FS", "xfs ext4 btrfs"}, {"TESTS", ""}, {"SOAK", "0"}, {"TIME", "0"}, {"RESUME", ""}, kernel},
		commands:  []string{deps + " acl attr bc file gawk psmisc quota", suite + "xfstests -fs $FS -soak $SOAK"},
	},
	{
		name: "blktests", about: "our list of blktests, or TESTS, from the built tree SOURCE; " + inPieces,
		variables: []variable{{"SOURCE", ""}, {"TESTS", ""}, {"TIME", "0"}, {"RESUME", ""}, kernel},
		commands:  []string{deps + " gawk", suite + "blktests"},
	},
}

// The parts that several jobs have in common.
const (
	deps          = "scripts/deps"
	storm         = "env URBD_STORM=$SECONDS URBD_SEED=$SEED "
	endlessTest   = "go test -count=1 -v -timeout 0 "
	guestTest     = "go run ./scripts/test/guesttest "
	longGuestTest = guestTest + "-cpus 2 -timeout 3h "
	kubeletDeps   = deps + " containerd containernetworking-plugins curl qemu-utils"
	suite         = "go run ./scripts/test/suites -tree $SOURCE -tests $TESTS -for $TIME $RESUME?-resume -suite "
	inPieces      = "after TIME no test begins, and RESUME=1 leaves out those that have passed"
	imageOfChart  = "make image ARCHES=amd64 VERSION=" + tree.Current // The chart asks for that tag.
)

// kernel appears in no command: the Makefile exports it as URBD_GUEST_KERNEL, for all of its targets.
var kernel = variable{"KERNEL", ""}

// pathVariables are made absolute, because a test runs in the folder of its package.
var pathVariables = []string{"FILE", "KUBE_BIN"}
