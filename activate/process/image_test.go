package process

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// look is a program in an image, which has no shell: it answers on port 80 with what it sees.
func look(dir string) {
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "uid", os.Getuid(), "in", dir, os.Getenv("FROM"))
		for _, path := range []string{"/etc/shadow", "/etc/passwd", "/data/seed", "/changed", "/usr"} {
			text, err := os.ReadFile(path)
			fmt.Fprintln(w, path, strings.ReplaceAll(string(text), "\n", "|"), err != nil)
		}
		for _, path := range []string{"/changed", "/data/changed", "/bin/look", "/tmp/changed"} {
			f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
			fmt.Fprintln(w, "write", path, err)
			if err == nil {
				fmt.Fprint(f, "x")
				f.Close()
			}
		}
		resp, err := http.Get("http://localhost:80/none")
		if r.URL.Path == "/" && err == nil {
			resp.Body.Close()
		}
		fmt.Fprintln(w, "itself", err)
		for _, at := range []string{"127.0.0.1:443", "[::1]:443"} {
			c, err := net.Dial("tcp", at)
			if err == nil {
				c.Close()
			}
			fmt.Fprintln(w, at, err)
		}
	})
	if _, err := net.Listen("tcp", ":443"); err != nil {
		fmt.Println(err)
	}
	if _, err := net.Listen("tcp", ":443"); err == nil {
		fmt.Println("it has one number twice")
	}
	http.HandleFunc("/none", func(http.ResponseWriter, *http.Request) {})
	fmt.Println(http.ListenAndServe(":80", nil))
	os.Exit(1)
}

// inImage is an instance of an image with this binary in it.
func (r *rig) inImage(service string) activate.Instance {
	r.Helper()
	in := r.instance(service)
	in.Package = filepath.Join(r.dir, "image")
	root := filepath.Join(in.Package, image.Root)
	exe, err := os.Executable()
	if err != nil {
		r.Fatal(err)
	}
	program, err := os.ReadFile(exe)
	if err != nil {
		r.Fatal(err)
	}
	said, err := json.Marshal(image.Config{Entrypoint: []string{"look"}, Cmd: []string{"in-image", "/srv"}, Env: []string{"FROM=image", "PATH=/bin"}, Dir: "/srv", User: "web", Home: "/",
		Volumes: []string{"/data"}, Modes: map[string][]string{"600": {"etc/shadow"}, "777": {"data"}}})
	if err != nil {
		r.Fatal(err)
	}
	files := map[string]string{"rootfs/bin/look": string(program), "rootfs/etc/shadow": "mine", "rootfs/data/seed": "seed", "image.json": string(said)}
	needs, _ := exec.Command("ldd", exe).Output() // nothing, unless it was built with the race detector
	for _, f := range strings.Fields(string(needs)) {
		if library, err := os.ReadFile(f); err == nil && filepath.IsAbs(f) {
			files["rootfs"+f] = string(library)
		}
	}
	for name, text := range files {
		if _, err := os.Lstat(filepath.Join(in.Package, name)); err == nil {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(filepath.Join(in.Package, name)), 0o755); err != nil {
			r.Fatal(err)
		}
		r.write("image/"+name, text)
	}
	if err := os.Chmod(root, 0o555); err != nil { // as a package is laid out
		r.Fatal(err)
	}
	if err := Dress(in.Package); err != nil {
		r.Fatal(err)
	}
	if fi, err := os.Stat(filepath.Join(root, "data")); err != nil || fi.Mode()&0o022 != 0 {
		r.Fatalf("others may write into the package: %v", err)
	}
	if err := os.Chmod(in.Package, 0o700); err != nil { // nobody else reads it
		r.Fatal(err)
	}
	in.Spec.User, in.Spec.UID, in.Spec.GID = "", 54321, 54321
	in.Spec.Host, in.Spec.Ports, in.Spec.Floating = ownHost(), map[string]int{"http": freePort()}, true
	in.Spec.Launch = state.Launch{Image: true, Own: "http=80"}
	in.Spec.StartDeadline = 20 * time.Second
	return in
}

// TestImage: a program finds the files of its image, which are its own, and what a service has; two of them listen on port 80.
func TestImage(t *testing.T) {
	t.Parallel()
	testkit.NeedOverlays(t)
	r := newRig(t)
	for _, service := range []string{"a", "b"} {
		in := r.inImage(service)
		if err := r.Prepare(t.Context(), in); err != nil {
			t.Fatal(err)
		}
		if err := r.Start(t.Context(), in); err != nil {
			t.Fatalf("%v\n%s", err, r.output(in))
		}
		port := 0
		for _, seen := range r.observed() {
			if seen.ID == in.ID {
				port = seen.Ports["http"]
			}
		}
		resp, err := http.Get(fmt.Sprintf("http://%s:%d/", in.Spec.Host, port))
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		want := `uid 54321 in /srv image
/etc/shadow mine false
/etc/passwd web:x:54321:54321::/:/bin/sh| false
/data/seed seed false
/changed  true
/usr  true
write /changed <nil>
write /data/changed <nil>
write /bin/look open /bin/look: text file busy
write /tmp/changed <nil>
itself <nil>
127.0.0.1:443 <nil>
[::1]:443 <nil>
`
		if string(text) != want {
			t.Errorf("it sees\n%s\nwant\n%s", text, want)
		}
		if said := r.output(in); said != "" {
			t.Errorf("it says %s", said)
		}
		defer func() { // the second one runs beside the first
			if err := r.Stop(t.Context(), in); err != nil {
				t.Error(err)
			}
		}()
		if _, err := os.Stat(filepath.Join(in.StateDir, "data", "changed")); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat(filepath.Join(r.dir, "image", image.Root, "changed")); err == nil {
		t.Error("a service has changed the image")
	}
}

// BenchmarkImage compares a program that runs from an image with the same one as a process of the machine: from the decision to start it until its first instruction.
func BenchmarkImage(b *testing.B) {
	if !confine.CanView() {
		b.Skip("needs root that may mount")
	}
	r := newRig(b)
	inside := r.inImage("image")
	inside.Spec.Command, inside.Spec.Ports = []string{"nothing", "here"}, nil
	inside.Spec.Launch.Own = ""
	port := inside
	port.Service, port.ID = "port", "row/port"
	port.Spec.Ports, port.Spec.Launch.Own = map[string]int{"http": freePort()}, "http=80"
	outside := r.instance("process", filepath.Join(inside.Package, image.Root, "bin/look"), "nothing", "here")
	outside.Spec.User, outside.Spec.UID, outside.Spec.GID = "", 54321, 54321
	if err := os.Chmod(inside.Package, 0o755); err != nil {
		b.Fatal(err)
	}
	for _, in := range []activate.Instance{outside, inside, port} {
		b.Run(in.Service, func(b *testing.B) {
			for b.Loop() {
				in.Attempt++
				spec, err := r.spec(in)
				if err != nil {
					b.Fatal(err)
				}
				st, err := r.launch(b.Context(), in, spec, false)
				b.StopTimer()
				if err == nil {
					st, err = r.keeper.Await(b.Context(), spec.ID)
				}
				if err != nil || st.Exit.Code != 0 {
					b.Fatal(st.Exit, err, r.output(in))
				}
				if err := errors.Join(r.keeper.Forget(b.Context(), spec.ID), os.RemoveAll(in.RunDir)); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
			}
		})
	}
	b.Run("docker", func(b *testing.B) { inDocker(b, filepath.Join(inside.Package, image.Root)) })
}

// inDocker starts the program of an image as people do without Isonomia. It takes the cheapest way: no network of its own, and no wait for the program's end.
func inDocker(b *testing.B, root string) {
	docker, tar := testkit.Docker(b), filepath.Join(b.TempDir(), "image.tar")
	if out, err := exec.Command("tar", "-C", root, "-cf", tar, ".").CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	docker("import", tar, "look")
	for b.Loop() {
		docker("run", "--detach", "--network", "host", "look", "/bin/look", "nothing", "here")
	}
}
