// Command recordservice is the program of every service in the random operations (package randomops). It answers one request on each connection:
//
//	write NUMBER   appends the record to every place, and has the next service do the same
//	read           lists the records of every place
//	exit VERSION   fails, if it is that version
//
// The first line of an answer has the version, and then what the directory CONF says about it. Each place adds "own NAME PROCESS RECORDS...",
// and each place of the next service "behind NAME PROCESS". PROCESS names one run of the program. The last line is "end".
//
// Environment:
//
//	VERSION    a negative one fails at once
//	LISTEN     HOST:PORT
//	CONF       a directory with the files version and only-VERSION
//	PLACES     NAME=DIRECTORY, separated by spaces; default: the directories in /mnt
//	NEXT       HOST:PORT of the next service, if there is one
//	MIGRATES   if set, a write marks the places. Without it, the program does not start on marked places
//	LEDGER     HOST:PORT. If set, the program is work that must run once: it sends RUN there, and exits when it gets an answer
package main

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	recordFormat = "%7d\n" // eight bytes never cross a block, so a full disk cuts no record in two
	migrated     = "      0\n"
	nextTimeout  = time.Second
)

var (
	version  = os.Getenv("VERSION")
	migrates = os.Getenv("MIGRATES") != ""
	process  = strconv.FormatInt(time.Now().UnixNano(), 36)
)

func main() {
	if ledger := os.Getenv("LEDGER"); ledger != "" {
		work(ledger)
		return
	}
	if strings.HasPrefix(version, "-") {
		fail("this version is broken")
	}
	for name, file := range places() {
		if records, _ := os.ReadFile(file); !migrates && bytes.Contains(records, []byte(migrated)) {
			fail(name + " is for a newer version")
		}
	}
	l, err := net.Listen("tcp", os.Getenv("LISTEN"))
	for err == nil {
		var conn net.Conn
		if conn, err = l.Accept(); err == nil {
			go serve(conn)
		}
	}
	fail(err.Error())
}

func work(ledger string) {
	conn, err := net.Dial("tcp", ledger)
	if err != nil {
		fail(err.Error())
	}
	fmt.Fprintln(conn, os.Getenv("RUN"))
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		fail(err.Error())
	}
}

func fail(why string) {
	fmt.Fprintln(os.Stderr, why)
	os.Exit(1)
}

// places returns the files with records, by the name of their place.
func places() map[string]string {
	files := map[string]string{}
	for place := range strings.FieldsSeq(os.Getenv("PLACES")) {
		name, dir, _ := strings.Cut(place, "=")
		files[name] = dir + "/records"
	}
	if len(files) == 0 {
		mounts, _ := filepath.Glob("/mnt/*")
		for _, dir := range mounts {
			files[filepath.Base(dir)] = dir + "/records"
		}
	}
	return files
}

func serve(conn net.Conn) {
	defer conn.Close()
	var verb string
	var number int
	if n, _ := fmt.Fscanln(conn, &verb, &number); n == 0 {
		return
	}
	if verb == "exit" && strconv.Itoa(number) == version {
		fail("told to fail")
	}
	answer := version + " " + describeConf() + "\n"
	for name, file := range places() {
		var records []byte
		var err error
		if verb == "write" {
			err = appendRecord(file, number)
		} else if records, err = os.ReadFile(file); os.IsNotExist(err) {
			err = nil
		}
		if err != nil {
			fmt.Fprintln(conn, err)
			return
		}
		answer += fmt.Sprintln("own", name, process, strings.Join(strings.Fields(string(records)), " "))
	}
	if next := os.Getenv("NEXT"); next != "" && verb == "write" {
		answer += writeBehind(next, number)
	}
	fmt.Fprintln(conn, answer+"end")
}

func describeConf() string {
	dir := os.Getenv("CONF")
	text, _ := os.ReadFile(dir + "/version") // what is missing shows in the answer
	only, _ := filepath.Glob(dir + "/only-*")
	return string(text) + " " + strings.ReplaceAll(strings.Join(only, " "), dir+"/", "")
}

func appendRecord(file string, number int) error {
	record := fmt.Sprintf(recordFormat, number)
	if migrates {
		record = migrated + record
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(record)
	return err
}

// writeBehind returns the lines for the places in which the next service has confirmed the record.
func writeBehind(address string, number int) (lines string) {
	conn, err := net.DialTimeout("tcp", address, nextTimeout)
	if err != nil {
		return ""
	}
	defer conn.Close()
	time.AfterFunc(nextTimeout, func() { conn.Close() })
	fmt.Fprintln(conn, "write", number)
	answer, _ := io.ReadAll(conn) // only a whole answer counts
	for line := range strings.Lines(string(answer)) {
		if place, isOwn := strings.CutPrefix(line, "own "); isOwn && bytes.HasSuffix(answer, []byte("\nend\n")) {
			lines += "behind " + place
		}
	}
	return lines
}
