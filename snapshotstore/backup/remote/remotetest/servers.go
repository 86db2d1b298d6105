// Package remotetest starts S3 and SFTP servers on loopback for tests of backup remotes, and injects faults. Each server stops when its test ends.
package remotetest

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"os/user"
	"path/filepath"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"golang.org/x/crypto/ssh"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

const accessKey, secretKey = "testkey", "testsecret"

// Server describes a test remote whose bucket or directory does not exist yet.
type Server struct {
	URL   remote.URL
	Login remote.Login
	// Env and Flags pass the credentials to an isonomia command.
	Env, Flags []string
}

// Open creates the remote's bucket or directory, and opens it.
func (s Server) Open(t testing.TB, options remote.Options) remote.Store {
	t.Helper()
	options.Create = !options.ReadOnly
	store, err := remote.Open(t.Context(), s.URL, s.Login, options)
	must(t, err)
	t.Cleanup(func() { store.Close() })
	return store
}

// Directory returns a remote in a local temporary directory.
func Directory(t testing.TB) Server {
	return Server{URL: remote.URL{Scheme: remote.Directory, Path: filepath.Join(t.TempDir(), "backups")}}
}

func s3ServerAt(address string) Server {
	return Server{
		URL:   remote.URL{Scheme: remote.S3, Bucket: "backups", Path: "site", Endpoint: "http://" + address},
		Login: remote.Login{AccessKey: accessKey, SecretKey: secretKey},
		Env:   []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey},
	}
}

// MemoryS3 starts an in-memory S3 server in the test's process. It accepts any login, and has no object lock.
func MemoryS3(t testing.TB) Server {
	server := httptest.NewServer(gofakes3.New(s3mem.New()).Server())
	t.Cleanup(server.Close)
	return s3ServerAt(server.Listener.Addr().String())
}

// SeaweedFS starts an S3 server with versioning and object lock, for long tests and benchmarks only. During its first 15 s it stores objects in only
// one bucket, and requests for others wait.
func SeaweedFS(t testing.TB) Server {
	t.Helper()
	dir, port := t.TempDir(), ""
	args := []string{"-logtostderr", "server", "-ip=" + loopback, "-dir=.", "-s3", "-s3.port.iceberg=0",
		"-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=200", "-volume.minFreeSpace=0",
		"-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"}
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		port = reservePort(t) // after the loop, port is the S3 port
		grpc := reservePort(t)
		args = append(args, "-"+part+".port="+port, "-"+part+".port.grpc="+grpc)
		t.Cleanup(func() { os.Remove("/tmp/seaweedfs-" + part + "-grpc-" + grpc + ".sock") }) // SeaweedFS has no flag to move this socket, so delete it afterwards
	}
	s := s3ServerAt(loopback + ":" + port)
	startServer(t, dir, port, s.Env, condaProgram("weed"), args...)
	return s
}

// RcloneS3 starts an S3 server that imitates a bad provider: it ignores locks, and overwrites an object when asked to lock it. For long tests only.
func RcloneS3(t testing.TB) Server {
	t.Helper()
	port := reservePort(t)
	startServer(t, t.TempDir(), port, nil, condaProgram("rclone"), "serve", "s3", "--addr", loopback+":"+port, "--auth-key", accessKey+","+secretKey, t.TempDir())
	return s3ServerAt(loopback + ":" + port)
}

// RcloneSFTP starts an SFTP test server that uses password login and has no fsync. For long tests only.
func RcloneSFTP(t testing.TB) Server {
	t.Helper()
	dir, port := t.TempDir(), reservePort(t)
	host := NewKey(t)
	startServer(t, dir, port, nil, condaProgram("rclone"), "serve", "sftp", "--addr", loopback+":"+port, "--user", "backup", "--pass", secretKey, "--key", host.File, t.TempDir())
	return Server{
		URL:   remote.URL{Scheme: remote.SFTP, User: "backup", Host: loopback + ":" + port, Path: "backups"},
		Login: remote.Login{Password: secretKey, HostKeys: []string{host.Fingerprint}},
		Env:   []string{"ISONOMIA_SFTP_PASSWORD=" + secretKey},
	}
}

// SSHD starts OpenSSH with an Ed25519 and an ECDSA host key. The URL's path is also valid on the local file system.
func SSHD(t testing.TB) Server {
	t.Helper()
	me, err := user.Current()
	must(t, err)
	if os.Geteuid() == 0 {
		if err := os.MkdirAll("/run/sshd", 0o755); err != nil {
			testkit.Missing(t, "sshd needs its directory: %v", err)
		}
	}
	curve, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	dir, port := t.TempDir(), reservePort(t)
	host, second, client := NewKey(t), writeKey(t, curve), NewKey(t)
	startServer(t, dir, port, nil, "/usr/sbin/sshd", "-D", "-e", "-f", os.DevNull, "-h", host.File, "-h", second.File,
		"-oListenAddress="+loopback+":"+port, "-oAuthorizedKeysFile="+client.File+".pub", "-oStrictModes=no", "-oPidFile=none",
		"-oAuthenticationMethods=publickey", "-oDisableForwarding=yes", "-oSubsystem=sftp internal-sftp", "-oForceCommand=internal-sftp")
	return Server{
		URL:   remote.URL{Scheme: remote.SFTP, User: me.Username, Host: loopback + ":" + port, Path: filepath.Join(dir, "backups")},
		Login: remote.Login{PrivateKey: client.Private, HostKeys: []string{host.Fingerprint, second.Fingerprint}},
		Flags: []string{"--ssh-key-file", client.File},
	}
}

// Key is an SSH key pair, stored in File and File.pub.
type Key struct{ File, Private, Public, Fingerprint string }

// NewKey makes an Ed25519 key.
func NewKey(t testing.TB) Key {
	_, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	return writeKey(t, private)
}

func writeKey(t testing.TB, private crypto.Signer) Key {
	block, err := ssh.MarshalPrivateKey(private, "")
	must(t, err)
	public, err := ssh.NewPublicKey(private.Public())
	must(t, err)
	k := Key{filepath.Join(t.TempDir(), "key"), string(pem.EncodeToMemory(block)), string(ssh.MarshalAuthorizedKey(public)), ssh.FingerprintSHA256(public)}
	must(t, os.WriteFile(k.File, []byte(k.Private), 0o600))
	must(t, os.WriteFile(k.File+".pub", []byte(k.Public), 0o600))
	return k
}

// condaProgram returns the path of a program that `make s3-servers` installs.
func condaProgram(name string) string {
	return filepath.Join(cmp.Or(os.Getenv("ISONOMIA_TEST_S3_SERVERS"), "/opt/isonomia-test-servers/s3"), "bin", name)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
