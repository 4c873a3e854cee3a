package main

import (
	"encoding/json"
	"fmt"
)

// line is one history with the result of flin-check, as the example `histories` prints it.
type line struct {
	ID         int64       `json:"id"`
	Operations []operation `json:"operations"`
	Result     string      `json:"result"`
}

type operation struct {
	Client   uint32    `json:"client"`
	Object   uint32    `json:"object"`
	FromUs   int64     `json:"from_us"`
	ToUs     *int64    `json:"to_us"`
	Action   action    `json:"action"`
	Response *response `json:"response"`
}

// action has exactly one field that is set: serde writes an enum as an object with the variant as its only key.
// Keys are int, because encoding/json reads a slice of bytes as base64.
type action struct {
	Get *[]int `json:"get"`
	Put *struct {
		Pairs [][2]int64 `json:"pairs"`
	} `json:"put"`
	Add *struct {
		Key int   `json:"key"`
		By  int64 `json:"by"`
	} `json:"add"`
	CompareAndSet *struct {
		Key      int    `json:"key"`
		Expected *int64 `json:"expected"`
		Value    *int64 `json:"value"`
	} `json:"compare_and_set"`
	Delete *struct {
		Keys []int `json:"keys"`
	} `json:"delete"`
	Swap *struct {
		Key   int    `json:"key"`
		Value *int64 `json:"value"`
	} `json:"swap"`
}

// response is the string "done" or an object with one key.
type response struct {
	Kind   string
	Number int64
	Values []*int64
}

func (r *response) UnmarshalJSON(text []byte) error {
	if err := json.Unmarshal(text, &r.Kind); err == nil {
		return nil
	}
	var parts map[string]json.RawMessage
	if err := json.Unmarshal(text, &parts); err != nil {
		return err
	}
	for kind, content := range parts {
		r.Kind = kind
		switch kind {
		case "sum", "count":
			return json.Unmarshal(content, &r.Number)
		case "values":
			return json.Unmarshal(content, &r.Values)
		case "found":
			r.Values = make([]*int64, 1)
			return json.Unmarshal(content, &r.Values[0])
		}
	}
	return fmt.Errorf("unknown response: %s", text)
}
