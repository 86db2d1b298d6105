// Command guestbook is a small web site that keeps its entries in a file. POST adds an entry, and GET lists all entries.
package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log"
	"net/http"
	"os"
	"time"
)

const (
	entriesFile   = "/data/entries.txt"
	maxEntryBytes = 1000
)

func main() {
	http.HandleFunc("GET /{$}", list)
	http.HandleFunc("POST /{$}", add)
	log.Print("listening on port 8080")
	server := &http.Server{Addr: ":8080", ReadHeaderTimeout: time.Minute}
	log.Fatal(server.ListenAndServe())
}

func list(w http.ResponseWriter, _ *http.Request) {
	entries, err := os.ReadFile(entriesFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintf(w, "%s, served by %s\n%s", os.Getenv("TITLE"), os.Getenv("ISONOMIA_NODE"), entries)
}

func add(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxEntryBytes)
	entry := r.PostFormValue("entry")
	if entry == "" {
		http.Error(w, "send a short text in the form field entry", http.StatusBadRequest)
		return
	}
	if err := appendLine("- " + entry); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func appendLine(line string) error {
	file, err := os.OpenFile(entriesFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := fmt.Fprintln(file, line); err != nil {
		return err
	}
	return file.Sync()
}
