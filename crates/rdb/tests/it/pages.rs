use flin_rdb::Element;
use flin_rdb::commands::{Request, ValueReader, ValueSource};
use flin_resp::Value;

/// A list of numbers that loses its first item after each read.
struct ShrinkingList(std::ops::Range<usize>);

impl ValueSource for ShrinkingList {
    type Error = String;

    fn call(&mut self, request: Request) -> Result<Value, String> {
        let index = |at: usize| str::from_utf8(&request[at]).unwrap().parse::<usize>().unwrap();
        let page = self.0.clone().take(index(3) + 1).skip(index(2));
        self.0.start += 1;
        Ok(Value::Array(page.map(|item| Value::bulk(item.to_string())).collect()))
    }

    fn emit(&mut self, _: Element) -> Result<(), String> {
        Ok(())
    }

    fn unreadable(reason: String) -> String {
        reason
    }

    fn now_ms(&self) -> u64 {
        0
    }
}

#[test]
fn list_that_shifts_between_its_pages_is_reported() {
    let result = ValueReader::read(&mut ShrinkingList(0..10), "k".into(), "list");
    assert_eq!(result.unwrap_err(), "ERR the list changed while it was read");
}
