package httpapi

import (
	"encoding/json" // v2 would change the bytes of empty fields
	"net/http"
)

func writeJSON(w http.ResponseWriter, status int, answer any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(answer) // fails only if the client has gone
}
