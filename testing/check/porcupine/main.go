// Compares flin-check with Porcupine: reads the lines that the example `histories` prints and checks each
// history again. It exits with 1 if the two disagree about any.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// How many disagreements are printed, and the timeout for each history.
const (
	shownMax  = 5
	timeout   = time.Minute
	lineBytes = 1 << 20
)

func main() {
	if err := compare(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func compare(in io.Reader, out io.Writer) error {
	var total, linearizable, not, disagreements int
	lines := bufio.NewReaderSize(in, lineBytes)
	for {
		text, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(text) == 0 {
			break
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read history %d: %w", total+1, err)
		}
		var line line
		if err := json.Unmarshal(text, &line); err != nil {
			return fmt.Errorf("parse history %d: %w", total+1, err)
		}
		total++
		result := "undecided"
		switch porcupine.CheckOperationsTimeout(model, history(line.Operations), timeout) {
		case porcupine.Ok:
			result = "linearizable"
			linearizable++
		case porcupine.Illegal:
			result = "not"
			not++
		}
		// An undecided history counts as a disagreement.
		if result != line.Result || result == "undecided" {
			disagreements++
			if disagreements <= shownMax {
				fmt.Fprintf(out, "history %d: porcupine says %q, flin-check %q\n%s", line.ID, result, line.Result, text)
			}
		}
	}
	fmt.Fprintf(out, "%d histories, %d linearizable, %d not, %d disagreements\n", total, linearizable, not, disagreements)
	if disagreements > 0 {
		return errors.New("the checkers disagree")
	}
	if total == 0 {
		return errors.New("the input has no histories")
	}
	return nil
}
