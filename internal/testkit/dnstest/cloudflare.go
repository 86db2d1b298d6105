package dnstest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Token is the API token that the fake Cloudflare accepts.
const Token = "test-token-of-the-stand-in"

const (
	zoneID       = "zone-1"
	automaticTTL = 1
	minTTL       = 60
)

// CloudflareRecord is a DNS record in the form that Cloudflare's API uses.
type CloudflareRecord struct {
	ID      string `json:"id"`
	Type    string `json:"type"`
	Name    string `json:"name"` // the fully qualified name
	Content string `json:"content"`
	TTL     int    `json:"ttl"`
	Proxied bool   `json:"proxied"`
}

// Cloudflare stands in for the zones and DNS records of Cloudflare's API, version 4. It was written from the API's documentation,
// and never compared with the service. It is an http.RoundTripper, so no request leaves the process.
type Cloudflare struct {
	mux *http.ServeMux

	mu        sync.Mutex // guards the following fields
	records   []CloudflareRecord
	ids       int
	writes    int
	intercept http.HandlerFunc
}

// NewCloudflare returns an account with one Zone, which has these records.
func NewCloudflare(records ...CloudflareRecord) *Cloudflare {
	c := &Cloudflare{mux: http.NewServeMux()}
	for _, r := range records {
		c.storeRecord(r)
	}
	const zone = "api.cloudflare.com/client/v4/zones"
	c.mux.HandleFunc("GET "+zone, listZones)
	c.mux.HandleFunc("GET "+zone+"/"+zoneID+"/dns_records", c.handleListRecords)
	c.mux.HandleFunc("POST "+zone+"/"+zoneID+"/dns_records", c.handleCreateRecord)
	c.mux.HandleFunc("POST "+zone+"/"+zoneID+"/dns_records/batch", c.handleBatch)
	c.mux.HandleFunc("PATCH "+zone+"/"+zoneID+"/dns_records/{id}", c.handleChangeRecord)
	c.mux.HandleFunc("DELETE "+zone+"/"+zoneID+"/dns_records/{id}", c.handleChangeRecord)
	return c
}

// RoundTrip implements http.RoundTripper.
func (c *Cloudflare) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := httptest.NewRecorder()
	switch {
	case c.intercept != nil:
		c.intercept(w, r)
	case r.Header.Get("Authorization") != "Bearer "+Token:
		writeError(w, http.StatusForbidden, 9109, "Invalid access token")
	default:
		c.mux.ServeHTTP(w, r.Clone(r.Context()))
	}
	return w.Result(), nil
}

// Intercept passes all later requests to f instead of the fake API. Passing nil ends the interception.
func (c *Cloudflare) Intercept(f http.HandlerFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.intercept = f
}

// Records returns the records of a name: "TTL TYPE VALUE", sorted. A proxied one ends with "proxied".
func (c *Cloudflare) Records(name string) (lines []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.records {
		line := fmt.Sprint(r.TTL, " ", r.Type, " ", strings.Trim(r.Content, `"`))
		if r.Proxied {
			line += " proxied"
		}
		if r.Name == name {
			lines = append(lines, line)
		}
	}
	slices.Sort(lines)
	return lines
}

// Writes counts the requests that have changed a record.
func (c *Cloudflare) Writes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writes
}

func (c *Cloudflare) storeRecord(r CloudflareRecord) CloudflareRecord {
	c.ids++
	if r.ID = strconv.Itoa(c.ids); r.Proxied || r.TTL == 0 {
		r.TTL = automaticTTL
	}
	c.records = append(c.records, r)
	return r
}

func listZones(w http.ResponseWriter, r *http.Request) {
	zones := []map[string]string{}
	if r.FormValue("name") == Zone {
		zones = append(zones, map[string]string{"id": zoneID, "name": Zone})
	}
	writePage(w, r, zones)
}

func (c *Cloudflare) handleListRecords(w http.ResponseWriter, r *http.Request) {
	differs := func(parameter, value string) bool {
		return r.FormValue(parameter) != "" && !strings.EqualFold(r.FormValue(parameter), value)
	}
	writePage(w, r, slices.DeleteFunc(append([]CloudflareRecord{}, c.records...), func(x CloudflareRecord) bool {
		return differs("name", x.Name) || differs("type", x.Type) || differs("content.exact", x.Content) || !strings.Contains(x.Content, r.FormValue("content.contains"))
	}))
}

func (c *Cloudflare) handleCreateRecord(w http.ResponseWriter, r *http.Request) {
	var next CloudflareRecord
	if json.NewDecoder(r.Body).Decode(&next) != nil || next.Proxied && next.Type == "TXT" {
		writeError(w, http.StatusBadRequest, 1004, "DNS Validation Error")
		return
	}
	if rejectIfInvalidTTL(w, next) {
		return
	}
	if !strings.HasSuffix(next.Name, Zone) {
		next.Name = strings.TrimPrefix(next.Name+"."+Zone, "@.")
	}
	for _, have := range c.records {
		switch {
		case have.Name != next.Name:
		case have.Type == next.Type && have.Content == next.Content:
			writeError(w, http.StatusBadRequest, 81058, "An identical record already exists.")
			return
		case have.Type == "CNAME" && next.Type != "TXT":
			writeError(w, http.StatusBadRequest, 81054, "A CNAME record with that host already exists.")
			return
		}
	}
	c.writes++
	writeSuccess(w, map[string]any{"result": c.storeRecord(next)})
}

func (c *Cloudflare) handleChangeRecord(w http.ResponseWriter, r *http.Request) {
	i := slices.IndexFunc(c.records, func(x CloudflareRecord) bool { return x.ID == r.PathValue("id") })
	if i < 0 {
		writeError(w, http.StatusNotFound, 81044, "Record does not exist.")
		return
	}
	if c.writes++; r.Method == http.MethodDelete {
		c.records = slices.Delete(c.records, i, i+1)
		writeSuccess(w, map[string]any{"result": map[string]string{"id": r.PathValue("id")}})
		return
	}
	var patch CloudflareRecord
	_ = json.NewDecoder(r.Body).Decode(&patch)
	if rejectIfInvalidTTL(w, patch) {
		return
	}
	c.records[i].TTL, c.records[i].Content = patch.TTL, patch.Content
	writeSuccess(w, map[string]any{"result": c.records[i]})
}

// handleBatch handles a batch request, which succeeds or fails as a whole.
func (c *Cloudflare) handleBatch(w http.ResponseWriter, r *http.Request) {
	var steps map[string][]CloudflareRecord
	_ = json.NewDecoder(r.Body).Decode(&steps)
	before := slices.Clone(c.records)
	for _, kind := range [][2]string{{"deletes", http.MethodDelete}, {"patches", http.MethodPatch}, {"posts", http.MethodPost}} {
		for _, record := range steps[kind[0]] {
			body, _ := json.Marshal(record)
			step := httptest.NewRecorder()
			c.mux.ServeHTTP(step, httptest.NewRequestWithContext(r.Context(), kind[1], r.URL.JoinPath("..", record.ID).String(), bytes.NewReader(body)))
			if step.Code != http.StatusOK {
				c.records = before
				w.WriteHeader(step.Code)
				_, _ = step.Body.WriteTo(w)
				return
			}
		}
	}
	writeSuccess(w, map[string]any{"result": steps})
}

func rejectIfInvalidTTL(w http.ResponseWriter, r CloudflareRecord) bool {
	isTooShort := r.TTL > automaticTTL && r.TTL < minTTL
	if isTooShort {
		writeError(w, http.StatusBadRequest, 1004, "DNS Validation Error", map[string]any{"code": 9021, "message": "Invalid TTL"})
	}
	return isTooShort
}

func writePage[T any](w http.ResponseWriter, r *http.Request, all []T) {
	const perPage = 100
	page, _ := strconv.Atoi(r.FormValue("page"))
	from := min(max(page-1, 0)*perPage, len(all))
	shown := all[from:min(from+perPage, len(all))]
	writeSuccess(w, map[string]any{"result": shown, "result_info": map[string]int{"page": max(page, 1), "per_page": perPage, "count": len(shown), "total_count": len(all)}})
}

func writeSuccess(w http.ResponseWriter, body map[string]any) {
	body["success"], body["errors"], body["messages"] = true, []any{}, []any{}
	_ = json.NewEncoder(w).Encode(body)
}

func writeError(w http.ResponseWriter, status, code int, message string, causes ...any) {
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{"success": false, "result": nil, "errors": []any{map[string]any{"code": code, "message": message, "error_chain": causes}}})
}
