package main

import (
	"fmt"
	"maps"
	"math"

	"github.com/anishathalye/porcupine"
)

// store is the state of one object; an absent key is not in it.
type store map[int]int64

// model follows the documentation of the commands, not the model in Rust: it applies the command to a map and
// compares the response with the recorded one.
var model = porcupine.Model{
	Partition: byObject,
	Init:      func() interface{} { return store{} },
	Step: func(state, input, output interface{}) (bool, interface{}) {
		next := maps.Clone(state.(store))
		expected := next.apply(input.(action))
		recorded := output.(*response)
		return recorded == nil || same(expected, *recorded), next
	},
	Equal: func(a, b interface{}) bool { return maps.Equal(a.(store), b.(store)) },
}

// history converts recorded operations. A pending operation completes after everything else: if it is ordered last,
// no operation reads its effect, as if it had never taken effect.
func history(operations []operation) []porcupine.Operation {
	var history []porcupine.Operation
	for _, operation := range operations {
		end := int64(math.MaxInt64)
		if operation.ToUs != nil {
			end = *operation.ToUs
		} else if operation.Action.Get != nil {
			// A pending read carries no information and would only slow Porcupine down.
			continue
		}
		history = append(history, porcupine.Operation{
			ClientId: int(operation.Client),
			Input:    operation.Action,
			Call:     operation.FromUs,
			Output:   operation.Response,
			Return:   end,
			Metadata: operation.Object,
		})
	}
	return history
}

func byObject(history []porcupine.Operation) [][]porcupine.Operation {
	parts := map[interface{}][]porcupine.Operation{}
	for _, operation := range history {
		parts[operation.Metadata] = append(parts[operation.Metadata], operation)
	}
	var all [][]porcupine.Operation
	for _, part := range parts {
		all = append(all, part)
	}
	return all
}

// apply executes the command and returns its response.
func (s store) apply(command action) response {
	switch {
	case command.Get != nil:
		var values []*int64
		for _, key := range *command.Get {
			values = append(values, s.get(key))
		}
		return response{Kind: "values", Values: values}
	case command.Put != nil:
		for _, pair := range command.Put.Pairs {
			s[int(pair[0])] = pair[1]
		}
		return response{Kind: "done"}
	case command.Add != nil:
		s[command.Add.Key] += command.Add.By
		return response{Kind: "sum", Number: s[command.Add.Key]}
	case command.CompareAndSet != nil:
		found := s.get(command.CompareAndSet.Key)
		if !equal(found, command.CompareAndSet.Expected) {
			return response{Kind: "found", Values: []*int64{found}}
		}
		s.set(command.CompareAndSet.Key, command.CompareAndSet.Value)
		return response{Kind: "done"}
	case command.Delete != nil:
		before := len(s)
		for _, key := range command.Delete.Keys {
			delete(s, key)
		}
		return response{Kind: "count", Number: int64(before - len(s))}
	case command.Swap != nil:
		old := s.get(command.Swap.Key)
		s.set(command.Swap.Key, command.Swap.Value)
		return response{Kind: "values", Values: []*int64{old}}
	}
	panic(fmt.Sprintf("unknown action: %+v", command))
}

func (s store) get(key int) *int64 {
	value, present := s[key]
	if !present {
		return nil
	}
	return &value
}

func (s store) set(key int, value *int64) {
	if value == nil {
		delete(s, key)
	} else {
		s[key] = *value
	}
}

func same(a, b response) bool {
	if a.Kind != b.Kind || a.Number != b.Number || len(a.Values) != len(b.Values) {
		return false
	}
	for i := range a.Values {
		if !equal(a.Values[i], b.Values[i]) {
			return false
		}
	}
	return true
}

func equal(a, b *int64) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}
