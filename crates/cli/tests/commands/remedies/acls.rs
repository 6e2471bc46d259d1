//! ACLs with an address range.

use client::{Admin, Cluster, ClusterOptions, admin::AclEntry};

use super::site::{BROKER, CONTROLLER, Site};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true";

#[test]
fn a_denied_range_is_enforced_and_an_allowed_range_is_reported() {
    let mut site = Site::new(&[2]);
    site.add(2, CONTROLLER, AUTHORIZER);
    site.add(1, BROKER, AUTHORIZER);
    site.wait_for_brokers(1);
    site.create("orders", "");
    site.produce("orders", "tea\n");
    let stderr = |words: &str| String::from_utf8(site.run(words, "").stderr).unwrap();
    let wait_for_access = |is_allowed: bool| {
        site.until(|| (site.run("consume orders", "").status.success() == is_allowed).then_some(()));
    };

    let grant = "User:ANONYMOUS all topic orders --from";
    assert!(stderr(&format!("acl add {grant} 127.0.0.0/8")).contains("this ACL grants nothing"));
    assert!(site.problem("acls_ignored", "1 ACL allowing").follow("acl list").contains("127.0.0.0/8"));
    wait_for_access(false);
    site.ok(&format!("acl add {grant} 127.0.0.1"));
    site.ok(&format!("acl remove {grant} 127.0.0.0/8"));
    wait_for_access(true);

    // The warning ends once the broker relays the controller's status.
    let denial = "User:ANONYMOUS read topic orders --deny --from 127.000.0.77/24";
    site.until(|| stderr(&format!("acl add {denial}")).is_empty().then_some(()));
    wait_for_access(false);
    site.until(|| site.find("acls_ignored", "").is_none().then_some(()));
    let check = "acl check User:ANONYMOUS read topic orders --from";
    assert!(site.ok(&format!("{check} 127.0.0.1")).starts_with("no: "));
    assert!(stderr(&format!("{check} 127.0.0.0/8")).contains("one client's address"));
    site.ok(&format!("acl remove {denial}"));
    wait_for_access(true);

    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let admin = Admin::new(Cluster::connect(ClusterOptions::bootstrap(&site.address(1)).unwrap()).await.unwrap());
        let invalid = AclEntry { host: "127.0.0.0/33".to_owned(), ..admin.acls(None).await.unwrap().remove(0) };
        assert!(admin.create_acls(&[invalid]).await.unwrap_err().to_string().contains("host must be"));
    });
}
