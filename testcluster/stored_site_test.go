//go:build linux

package testcluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// storedSite is a cluster with what releases store since the third: a remote, volumes, layers, a certificate, a person's
// login, and PostgreSQL with a replica and chains.
type storedSite struct {
	t                   *testing.T
	c                   *Cluster
	n, primary, replica *Node // n takes the commands, and has no data

	ca          *acmetest.CA
	serial      string
	volumes     volumeProject
	login       []string // the person's environment
	s3          remotetest.Server
	recoveryKey string
	backup      string // the id of the release's last one

	rowsInBackup              int
	rows                      int // that the table has now
	inEndedChain, inOpenChain moment
}

// moment is a time, and the number of rows that the table had then.
type moment struct {
	at   string
	rows int
}

// TestSiteOfARelease_Long upgrades a site, and then uses all that the release has stored. The latest release is upgraded
// node by node, while no request to its ingress may fail.
//
//ci:core
//ci:releases
//soak:releases
func TestSiteOfARelease_Long(t *testing.T) {
	needs(t, postgresPrograms)
	t.Parallel()
	release.EachSince(t, release.Third, siteOfARelease)
}

func siteOfARelease(t *testing.T, r release.Release) {
	must(t, agentOnce) // before the load begins
	c := released(t, r)
	s := &storedSite{t: t, c: c, n: c.Node(0), primary: c.Node(1), replica: c.Node(2)}
	upgrade := s.upgradeCold
	if r == release.Latest {
		upgrade = s.upgradeUnderLoad
	}
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"store a database", s.storeDatabase}, {"store volumes", s.storeVolumes}, {"publish", s.publish}, {"log in", s.logIn}, {"back up", s.backUp},
		{"upgrade", upgrade}, {"use the login", s.useLogin},
		{"fail over", s.failOver}, {"use the chains", s.useChains}, {"use the volumes", s.useVolumes}, {"use the remote", s.useRemote},
		{"use the certificate", s.useCertificate}, {"recover", s.recoverElsewhere},
	} {
		began := time.Now()
		step.do()
		t.Logf("%s: %.1f s", step.name, time.Since(began).Seconds())
	}
}

func (s *storedSite) run(args ...string) {
	s.t.Helper()
	whenIdle(s.t, s.n, args...)
}

// addRow checks the number of rows first.
func (s *storedSite) addRow() {
	s.t.Helper()
	addItem(s.t, s.n, s.rows)
	s.rows++
}

// mark returns the present moment, and adds a row after it.
func (s *storedSite) mark() moment {
	s.t.Helper()
	s.rows++
	return moment{timeBefore(s.t, s.n, "INSERT INTO item DEFAULT VALUES"), s.rows - 1}
}

func (s *storedSite) restoreTo(service string, m moment) {
	s.t.Helper()
	s.run("restore", "--system", "default", service, "--at", m.at, "--yes")
	s.rows = m.rows
	s.addRow()
}

func (s *storedSite) storeDatabase() {
	s.c.AwaitVoters(3)
	s.run("drain", s.n.Name, "--yes") // so that it gets no replica
	deployed(s.t, s.n.DeployDir(carriedModel(s.t, carrierService("replicas = 1\nstate { take_over = \"1s\" }")+carriedClient+
		fmt.Sprintf("distribution {\n  pin = { postgres = [%q], client = [%q] }\n}\n", s.primary.Name, s.replica.Name))))
	s.rows = 1000
	awaitChains(s.t, s.n, 1)
	start := s.mark()
	s.inEndedChain = s.mark()
	s.restoreTo("postgres", start)
	awaitChains(s.t, s.n, 2)
	awaitReplica(s.t, s.c, s.replica)
	s.addRow()
	s.inOpenChain = s.mark()
	s.run("drain", s.n.Name, "--undo")
}

func (s *storedSite) deployVolumes(on *Node) {
	s.t.Helper()
	deployed(s.t, s.volumes.deploy(strings.Replace(sharedVolumes, `"n2", "n3"`, fmt.Sprintf("%q", on.Name), 1), "--system", s.volumes.system))
}

// volumesHold also reads a secret, and a file of the image.
func (s *storedSite) volumesHold(word string) {
	s.t.Helper()
	s.volumes.prints("db", "cat /data/first /files/seed /run/secrets/key", word+" seed sesame")
}

func (s *storedSite) storeVolumes() {
	s.volumes = newVolumeProject(s.t, s.n, "images")
	deployed(s.t, s.volumes.cli("secret", "set", "key", "--file", writeModel(s.t, map[string]string{"key": "sesame"}, nil)+"/key"))
	s.deployVolumes(s.replica)
	s.volumes.prints("db", "echo saved > /data/first", "")
	if layers, _ := filepath.Glob(filepath.Join(s.replica.DataDir(), "packages", ".layers", "*")); len(layers) == 0 {
		s.t.Fatal("the release has stored no layers")
	}
}

func (s *storedSite) publish() {
	s.ca = useACME(s.t, s.c, loadHost)
	deployed(s.t, s.n.DeployDir(Model{Services: []Service{{Name: "front", Instances: "2", Pin: []string{s.primary.Name, s.replica.Name}}},
		Extra: fmt.Sprintf("expose = \"cluster\"\ningress %q { service = \"front\" }\n", loadHost)}.Write(s.t), "--system", "site"))
	s.serial = awaitCertificate(s.t, s.ca, s.c.Nodes()...)
}

func (s *storedSite) asPerson(args ...string) Result {
	return s.n.machine.run(s.t.Context(), []space{spaceNet}, s.n.program, args, s.login)
}

func (s *storedSite) logIn() {
	var invited api.TokenCreated
	succeeded(s.t, s.n.Query(s.t.Context(), &invited, "people", "invite", "ann", "--role", "deployer"))
	config := s.t.TempDir()
	s.login = []string{"ISONOMIA_TOKEN=" + invited.Token, "XDG_CONFIG_HOME=" + config, "ISONOMIA_NODE=" + filepath.Join(config, "isonomia")}
	deployed(s.t, s.asPerson("login", "ann@"+s.replica.Bind()))
	s.login = s.login[1:]
}

// backups returns their ids, the newest first.
func (s *storedSite) backups() (ids []string) {
	s.t.Helper()
	all, err := s.n.API().Backups(s.t.Context(), "far")
	if err != nil || len(all) == 0 {
		s.t.Fatalf("no backups: %v", err)
	}
	for _, b := range all {
		ids = append(ids, b.ID)
	}
	return ids
}

func (s *storedSite) backUp() {
	s.s3, s.recoveryKey = remotetest.MemoryS3(s.t), filepath.Join(s.t.TempDir(), "key")
	s.run("recovery-key", s.recoveryKey)
	deployed(s.t, cliWithEnv(s.t, s.n, s.s3.Env, "backup", "remote", "add", "far", startBucket(s.t, s.c, s.s3).URL.String()))
	s.run("backup", "run")
	s.backup, s.rowsInBackup = s.backups()[0], s.rows
	s.volumes.prints("db", "echo live > /data/first", "")
}

func (s *storedSite) upgradeCold() {
	upgradeCold(s.t, s.c)
	awaitReplica(s.t, s.c, s.replica)
	s.addRow()
}

// upgradeUnderLoad also archives through both releases while they are mixed.
func (s *storedSite) upgradeUnderLoad() {
	const started = "SELECT pg_postmaster_start_time()"
	before, err := clientSQL(s.t, s.n, started)
	succeeded(s.t, err)
	load := loadSite(s.t, s.c.Nodes(), s.ca, "GET /", "POST /")
	load.obeysGoAway.Store(true)
	load.through("a rolling upgrade", func() {
		upgradeRolling(s.t, s.c, func(n *Node) {
			awaitNewKeeper(s.t, n)
			awaitReplica(s.t, s.c, s.replica)
			s.addRow()
			for _, through := range s.c.Nodes() {
				whenIdle(s.t, through, "snapshot", "postgres")
			}
			load.more(time.Second)
		})
		load.stop()
	})
	if after, err := clientSQL(s.t, s.n, started); after != before {
		s.t.Errorf("the server ran since %s, and now since %s: %v", before, after, err)
	}
}

func (s *storedSite) useLogin() { says(s.t, s.asPerson("status"), ExitDone, "postgres") }

// failOver promotes the release's replica. The pin then brings the primary back, by a switchover.
func (s *storedSite) failOver() {
	s.c.AwaitVoters(3)
	s.run("drain", s.n.Name, "--yes")
	s.primary.PowerOff()
	s.addRow()
	s.primary.Revive()
	awaitReplica(s.t, s.c, s.replica)
	s.addRow()
	says(s.t, cli(s.t, s.n, "events", "--tail=-1"), ExitDone, "in a failover from "+s.primary.Name)
}

func (s *storedSite) useChains() {
	continued := s.mark()
	awaitChains(s.t, s.n, 2)
	s.restoreTo("db", s.inOpenChain)
	s.restoreTo("db", continued)
	s.restoreTo("postgres", s.inEndedChain)
}

func (s *storedSite) useVolumes() {
	s.volumesHold("live")
	s.run("restore", "--system", s.volumes.system, "tables", "--yes")
	s.volumesHold("saved")
	s.volumes.prints("db", "echo moved > /data/first", "")
	s.deployVolumes(s.primary)
	s.volumesHold("moved")
}

func (s *storedSite) useRemote() {
	before := s.backups()
	s.run("backup", "run")
	if newest := s.backups()[0]; slices.Contains(before, newest) {
		s.t.Errorf("no backup has followed %s", newest)
	}
	s.run("backup", "check")
	dir := filepath.Join(s.t.TempDir(), "tables")
	s.fromRemote("backup", "fetch", "--system", s.volumes.system, "tables", dir)
	if files := contentsBelow(s.t, dir); !strings.Contains(fmt.Sprint(files), "first:moved") {
		s.t.Errorf("the new backup has %v", files)
	}
	s.run("restore", "--system", s.volumes.system, "tables", "--from-backup", s.backup, "--yes")
	s.volumesHold("saved")
}

// fromRemote runs a command that reads the remote with the release's recovery key.
func (s *storedSite) fromRemote(args ...string) {
	s.t.Helper()
	args = append(args, "--from", startBucket(s.t, s.c, s.s3).URL.String(), "--recovery-key-file", s.recoveryKey)
	deployed(s.t, cliWithEnv(s.t, s.n, s.s3.Env, args...))
}

func (s *storedSite) servesItsCertificate() {
	s.t.Helper()
	if serial := awaitCertificate(s.t, s.ca, s.c.Nodes()...); serial != s.serial {
		s.t.Errorf("certificate %s became %s", s.serial, serial)
	}
}

// useCertificate renews it with the release's account.
func (s *storedSite) useCertificate() {
	s.servesItsCertificate()
	(&siteLoad{t: s.t, c: s.c, entries: s.c.Nodes(), ca: s.ca}).renew()
}

// recoverElsewhere builds a new site from the release's backup.
func (s *storedSite) recoverElsewhere() {
	for _, n := range s.c.Nodes() {
		n.PowerOff()
	}
	s.c = Start(s.t, 1)
	s.n, s.volumes.node, s.rows = s.c.Node(0), s.c.Node(0), s.rowsInBackup
	s.fromRemote("recover", "--backup", s.backup, "--yes")
	s.addRow()
	s.volumesHold("saved")
	s.servesItsCertificate()
}
