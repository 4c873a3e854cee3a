use crate::{RESP, run_err};

#[test]
fn resp_port_address_is_identified_in_the_error() {
    let (code, message) = run_err(&format!("--address {} cluster status", *RESP));
    assert_eq!(code, 2, "{message}");
    assert!(message.contains(&format!("{} is the RESP port", *RESP)), "{message}");
    let port: u16 = RESP.rsplit_once(':').unwrap().1.parse().unwrap();
    assert!(
        message.contains(&format!("the gRPC port, usually 127.0.0.1:{}", port + 1)),
        "{message}"
    );
}
