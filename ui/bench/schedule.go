package bench

import "math/rand/v2"

// schedule takes the rounds of every experiment. It knows the arms by their indices only.
type schedule struct {
	// order returns the arm of each slice of a round.
	order func(round int) []int
	// while reports whether another round follows so many.
	while func(done int) bool
	// before and after run around each round, and may be nil. A round with a failed slice gets no after.
	before func() error
	after  func()
}

// run calls slice for each slice of each round, up to the first error.
func (s schedule) run(slice func(round, arm int) error) error {
	for round := 0; s.while(round); round++ {
		if s.before != nil {
			if err := s.before(); err != nil {
				return err
			}
		}
		for _, arm := range s.order(round) {
			if err := slice(round, arm); err != nil {
				return err
			}
		}
		if s.after != nil {
			s.after()
		}
	}
	return nil
}

// upTo ends a schedule after a number of rounds.
func upTo(rounds int) func(int) bool { return func(done int) bool { return done < rounds } }

// paired is the order A B B A, with a coin to say which of two arms is A. Neither a drift nor going first favours one.
func paired(int) []int {
	first := rand.IntN(2)
	return []int{first, 1 - first, 1 - first, first}
}

// shuffled is a random order, for many short rounds of any number of arms.
func shuffled(arms int, random *rand.Rand) func(int) []int {
	return func(int) []int { return random.Perm(arms) }
}

// rotating lets each arm go first in turn, for rounds that are too few for chance to even out.
func rotating(arms int) func(int) []int {
	return func(round int) []int {
		order := make([]int, arms)
		for i := range order {
			order[i] = (round + i) % arms
		}
		return order
	}
}
