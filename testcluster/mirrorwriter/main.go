// Command mirrorwriter is a test service that keeps numbers in three ways: as uploads that it never syncs, in SQLite, and in the
// MariaDB at /tmp/socket. Its data are in /data.
//
// /KIND/NUMBER stores one, and answers with the name of this process. /KIND lists them. /fill/MB sets the size of a file without
// writing it, and /write/MB writes one.
//
// With a file as its argument, it prints a digest of that disk image instead.
package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	_ "modernc.org/sqlite"
)

const uploads = "/data/uploads/"

func main() {
	if len(os.Args) == 2 {
		if err := printDiskImageDigest(os.Args[1]); err != nil {
			log.Fatal(err)
		}
		return
	}
	if err := os.MkdirAll(uploads, 0o755); err != nil {
		log.Fatal(err)
	}
	db, err := sql.Open("sqlite", "file:/data/db?_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)")
	if err != nil {
		log.Fatal(err)
	}
	db.SetMaxOpenConns(1)
	ctx := context.Background()
	if _, err := db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS t (n INTEGER PRIMARY KEY)"); err != nil {
		log.Fatal(err)
	}
	var maria mariaDBSession
	handleStoreRequests("upload", func(n int) error { return os.WriteFile(fmt.Sprint(uploads, n), uploadContent(fmt.Sprint(n)), 0o644) })
	handleStoreRequests("sqlite", func(n int) error {
		_, err := db.ExecContext(ctx, "REPLACE INTO t VALUES (?)", n)
		return err
	})
	handleStoreRequests("mariadb", func(n int) error {
		_, err := maria.queryOneLine(fmt.Sprintf("REPLACE INTO d.t VALUES (%d); SELECT 1", n))
		return err
	})
	handleStoreRequests("fill", func(mb int) error {
		return exec.CommandContext(ctx, "sh", "-ec", fmt.Sprintf(": >/data/fill; busybox fallocate -l %d /data/fill", mb<<20+1)).Run()
	})
	handleStoreRequests("write", func(mb int) error {
		return os.WriteFile("/data/big", bytes.Repeat([]byte(rand.Text()[:16]), mb<<16), 0o644)
	})
	handleTextRequests("/upload", listCompleteUploads)
	handleTextRequests("/sqlite", func(*http.Request) (list string, err error) {
		err = db.QueryRowContext(ctx, "SELECT group_concat(n, ' ') FROM t WHERE (SELECT * FROM pragma_integrity_check) = 'ok'").Scan(&list)
		return list, err
	})
	handleTextRequests("/mariadb", func(*http.Request) (string, error) {
		return maria.queryOneLine("SELECT GROUP_CONCAT(n SEPARATOR ' ') FROM d.t")
	})
	handleTextRequests("/{$}", func(*http.Request) (string, error) { return processName, nil })
	log.Fatal((&http.Server{Addr: ":80", ReadHeaderTimeout: time.Minute}).ListenAndServe())
}

var processName = rand.Text()

func handleStoreRequests(kind string, put func(n int) error) {
	handleTextRequests("/"+kind+"/{n}", func(r *http.Request) (string, error) {
		n, err := strconv.Atoi(r.PathValue("n"))
		if err != nil {
			return "", err
		}
		return processName, put(n)
	})
}

func handleTextRequests(pattern string, answer func(*http.Request) (string, error)) {
	http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		text, err := answer(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, text)
	})
}

func uploadContent(name string) []byte { return bytes.Repeat([]byte(name+"\n"), 1000) }

// listCompleteUploads lists the complete uploads, starting at the number in the query parameter "from".
func listCompleteUploads(r *http.Request) (string, error) {
	from, _ := strconv.Atoi(r.FormValue("from"))
	entries, err := os.ReadDir(uploads)
	var whole []string
	for _, e := range entries {
		if n, _ := strconv.Atoi(e.Name()); n < from {
			continue
		}
		if text, err := os.ReadFile(uploads + e.Name()); err == nil && bytes.Equal(text, uploadContent(e.Name())) {
			whole = append(whole, e.Name())
		}
	}
	return strings.Join(whole, " "), err
}

// mariaDBSession is a running MariaDB command-line client, which exits at its first error.
type mariaDBSession struct {
	mu     sync.Mutex
	client *exec.Cmd // nil if no client is running
	in     io.Writer
	out    *bufio.Reader
}

// queryOneLine runs statements that print one line.
func (s *mariaDBSession) queryOneLine(statements string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client == nil {
		if err := s.startClient(); err != nil {
			return "", err
		}
	}
	fmt.Fprintln(s.in, statements+";")
	line, err := s.out.ReadString('\n')
	if err != nil {
		err = errors.Join(err, s.client.Wait())
		s.client = nil
	}
	return line, err
}

func (s *mariaDBSession) startClient() error {
	client := exec.CommandContext(context.Background(), "mariadb", "--socket=/tmp/socket", "--user=root", "--unbuffered", "--skip-column-names", "--connect-timeout=5")
	client.Stderr = os.Stderr
	in, inErr := client.StdinPipe()
	out, outErr := client.StdoutPipe()
	if err := errors.Join(inErr, outErr, client.Start()); err != nil {
		return err
	}
	s.client = client
	s.in = in
	s.out = bufio.NewReader(out)
	_, err := fmt.Fprintln(in, "CREATE DATABASE IF NOT EXISTS d; CREATE TABLE IF NOT EXISTS d.t (n INT PRIMARY KEY);")
	return err
}
