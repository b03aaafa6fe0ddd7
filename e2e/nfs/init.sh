#!/busybox sh
# The first process of a machine. The kernel's command line sets name, address, tools, shared and modules.
b=/busybox
$b mount -t proc proc /proc
$b mount -t sysfs sys /sys
$b mount -t hostfs -o ro,/usr none /usr
$b mount -t hostfs -o "ro,$tools" none /tools
$b mount -t hostfs -o "$shared" none /shared
$b mkdir -p /dev/shm
for directory in /run /tmp /var /dev/shm; do
	$b mount -t tmpfs none $directory
done
$b ln -s /run /var/run
$b ln -s "/shared/$name.log" /run/dovecot.log

# The state of NFS locks survives a reboot.
$b mkdir -p /run/rpcbind /var/lib/nfs "/shared/$name"
$b mount --bind "/shared/$name" /var/lib/nfs
$b mkdir -p /var/lib/nfs/sm /var/lib/nfs/sm.bak /var/lib/nfs/v4recovery
$b touch /var/lib/nfs/etab /var/lib/nfs/rmtab

$b hostname "$name"
$b ip link set lo up
$b ip addr add "$address/24" dev vec0
$b ip link set vec0 up

export PATH=/tools/sbin:/tools/usr/sbin:/usr/sbin:/usr/bin
export LD_LIBRARY_PATH=/tools/usr/lib/x86_64-linux-gnu:/tools/lib/x86_64-linux-gnu
cd /tools/usr/lib/uml/modules/* || exit
for module in $modules; do
	# A line of modules.dep names a module, and then the ones that it needs.
	for file in $($b grep "/$module.ko:" modules.dep | $b tr -d : | $b tr ' ' '\n' | $b tac); do
		$b insmod "$file" 2>/dev/null
	done
done
cd /
rpcbind
rpc.statd --no-notify
sm-notify -f

$b nc -ll -p 99 -e $b sh &
while :; do
	wait
	$b sleep 1000
done
