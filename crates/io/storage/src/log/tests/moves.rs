//! Moves a log to another log directory.

use super::{repair::content, *};

#[test]
fn a_move_that_is_decided_completes_on_a_full_disk() {
    let disk = FaultDisk::new(1);
    let mut source = Node::new(&disk);
    let mut target = Node::on(source.disk.clone(), Path::new("/other"));
    let mut log = source.open(small());
    append(&mut log, &batch(2)).unwrap();
    let before = content(&source, &mut log).batches;

    log.begin_move();
    let dir = target.start();
    dir.make_future(&partition(), TOPIC_ID, Uuid::ONE).unwrap();
    let mut future = dir.future_log(&partition(), TOPIC_ID, &small(), Uuid::ONE, NOW).unwrap();
    while !log.prepare_switch(&mut future, NOW).unwrap() {
        let step = log.copy_step(&mut future, 1).unwrap();
        future.apply(step, NOW).unwrap();
    }
    future.settle().unwrap();
    let switch = log.switch(future, NOW).unwrap();
    switch.run();
    disk.spare_renames();
    disk.fill_after(0, u64::MAX);
    log.switched().unwrap();
    switch.finish().unwrap();

    disk.fill_after(0, 0);
    drop((log, dir));
    disk.crash();
    target.dir = None;
    let mut log = target.open(small());
    assert_eq!(content(&target, &mut log).batches, before);
}
