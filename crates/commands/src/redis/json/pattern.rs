//! Matches the regular expressions in filters within a budget.
//!
//! A lazy DFA matches almost every expression in time proportional to the string. Its memory is
//! limited, and it gives up when that is exhausted. The NFA simulation that takes over needs time
//! proportional to the string times the expression, so its worst case is charged in advance.

use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::NFA;
use regex_automata::nfa::thompson::pikevm::PikeVM;

use super::budget::Budget;

const NFA_BYTES_MAX: usize = 1 << 20;
const DFA_BYTES_MAX: usize = 512 << 10;
/// The work of compiling one byte of an expression. A short class such as `\w` is expensive.
const COMPILATION_WORK: usize = 4_096;
/// The work of building one byte of an automaton, or of simulating one state for one byte.
const STATE_WORK: usize = 8;

/// A compiled regular expression.
pub(super) struct Pattern {
    dfa: DFA,
    cache: Cache,
}

impl Pattern {
    /// Compiles `expression`. Returns `None` if it is invalid or exhausts the budget.
    pub fn compile(expression: &str, budget: &Budget) -> Option<Pattern> {
        budget.spend(expression.len() * COMPILATION_WORK);
        if budget.is_exhausted() {
            return None;
        }

        let limit = NFA::config().nfa_size_limit(Some(NFA_BYTES_MAX));
        let nfa = NFA::compiler().configure(limit).build(expression);
        budget.spend(match &nfa {
            Ok(nfa) => nfa.memory_usage() * STATE_WORK,
            Err(error) if error.size_limit().is_some() => usize::MAX,
            Err(_) => 0,
        });

        let config = DFA::config()
            .cache_capacity(DFA_BYTES_MAX)
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(Some(0))
            .unicode_word_boundary(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.ok()?).ok()?;
        Some(Pattern { cache: dfa.create_cache(), dfa })
    }

    /// Returns whether the expression matches any part of `string`.
    pub fn is_match(&mut self, string: &[u8], budget: &Budget) -> bool {
        let input = Input::new(string).earliest(true);
        let bytes_before = self.cache.memory_usage();
        let result = self.dfa.try_search_fwd(&mut self.cache, &input);
        let built_bytes = self.cache.memory_usage().saturating_sub(bytes_before);
        budget.spend(string.len() + built_bytes * STATE_WORK);
        if let Ok(found) = result {
            return found.is_some();
        }

        let nfa = self.dfa.get_nfa();
        budget.spend((string.len() + 1) * nfa.states().len() * STATE_WORK);
        !budget.is_exhausted()
            && PikeVM::new_from_nfa(nfa.clone())
                .is_ok_and(|simulation| simulation.is_match(&mut simulation.create_cache(), input))
    }
}
